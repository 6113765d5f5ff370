package mesh

import (
	"net"

	"golang.org/x/sys/unix"

	"github.com/primebft/prime/internal/sys/vnet"
)

// keepWhole makes the system send datagrams whole or not at all, and reports whether it does. On a socket for both
// versions of IP, the option of the sixth counts for both.
func keepWhole(conn vnet.PacketConn) bool {
	level, option := unix.IPPROTO_IPV6, unix.IPV6_DONTFRAG
	if conn.LocalAddr().(*net.UDPAddr).IP.To4() != nil {
		level, option = unix.IPPROTO_IP, unix.IP_DONTFRAG
	}
	raw, err := conn.SyscallConn()
	if err != nil {
		return false
	}
	whole := false
	err = raw.Control(func(fd uintptr) { whole = unix.SetsockoptInt(int(fd), level, option, 1) == nil })
	return err == nil && whole
}
