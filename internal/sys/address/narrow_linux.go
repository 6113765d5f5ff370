package address

import (
	"net"

	"golang.org/x/sys/unix"
)

// unacknowledged reports whether the other end has not acknowledged what it was sent, though that was repeated.
func unacknowledged(conn net.Conn) (yes bool) {
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return false
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return false
	}
	_ = raw.Control(func(fd uintptr) {
		info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
		yes = err == nil && info.Unacked > 0 && info.Retransmits > 0
	})
	return yes
}
