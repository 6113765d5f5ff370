//go:build !linux && !darwin

package stall

import "net"

// LimitUnsent does nothing, because this system lacks TCP_NOTSENT_LOWAT.
func LimitUnsent(net.Conn) {}
