//go:build !linux && !darwin

package mesh

import "github.com/primebft/prime/internal/sys/vnet"

// keepWhole does nothing: nobody has tried how this system is told to send datagrams whole or not at all.
func keepWhole(vnet.PacketConn) bool { return false }
