//go:build linux || darwin

package address

import "golang.org/x/sys/unix"

// limitSegments limits what TCP puts into a packet, both ways.
func limitSegments(fd, bytes int) {
	_ = unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_MAXSEG, bytes)
}
