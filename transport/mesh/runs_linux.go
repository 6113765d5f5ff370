package mesh

import (
	"encoding/binary"
	"slices"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/primebft/prime/internal/sys/vnet"
)

// joins lets a socket take and give several datagrams in one call; false if the system cannot.
func joins(conn vnet.PacketConn) bool {
	raw, err := conn.SyscallConn()
	if err != nil {
		return false
	}
	able := false
	err = raw.Control(func(fd uintptr) {
		if _, err := unix.GetsockoptInt(int(fd), unix.SOL_UDP, unix.UDP_SEGMENT); err == nil {
			able = unix.SetsockoptInt(int(fd), unix.SOL_UDP, unix.UDP_GRO, 1) == nil
		}
	})
	return err == nil && able
}

// appendLength is control with a word to the system: what is written are datagrams of this length.
func appendLength(control []byte, length int) []byte {
	word := make([]byte, unix.CmsgSpace(2))
	header := (*unix.Cmsghdr)(unsafe.Pointer(&word[0]))
	header.Level, header.Type = unix.SOL_UDP, unix.UDP_SEGMENT
	header.SetLen(unix.CmsgLen(2))
	binary.NativeEndian.PutUint16(word[unix.CmsgLen(0):], uint16(length))
	return append(slices.Clip(control), word...)
}

// lengthOf is what the system says of datagrams that it has put together; 0: it is one.
func lengthOf(control []byte) int {
	for len(control) > 0 {
		header, data, rest, err := unix.ParseOneSocketControlMessage(control)
		if err != nil {
			return 0
		}
		if header.Level == unix.SOL_UDP && header.Type == unix.UDP_GRO && len(data) >= 4 {
			return int(binary.NativeEndian.Uint32(data))
		}
		control = rest
	}
	return 0
}
