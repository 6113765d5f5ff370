//go:build !linux || race

package nonblock

import "net"

// Wrap returns conn. Only Linux has stable system calls, and the race detector must see package net's reads and writes.
func Wrap(conn net.Conn) net.Conn { return conn }
