//go:build linux || darwin

package stall

import (
	"net"

	"golang.org/x/sys/unix"
)

// LimitUnsent lets a TCP socket hold only about one Piece that it has not sent. Linux otherwise buffers megabytes, and
// wakes a writer only when a third of them have left. A Deadline would then expire despite steady progress, and small
// frames would wait behind that buffer. Data in flight is not limited. The connection also works if this fails.
func LimitUnsent(conn net.Conn) {
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return
	}
	_ = raw.Control(func(fd uintptr) {
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, Piece)
	})
}
