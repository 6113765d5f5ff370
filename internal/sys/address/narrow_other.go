//go:build !linux

package address

import "net"

// unacknowledged: this system does not say it.
func unacknowledged(net.Conn) bool { return false }
