//go:build !linux

package mesh

import (
	"net"
	"net/netip"
	"syscall"
)

// writeDirectly leaves everything to package net.
func writeDirectly(syscall.RawConn, []byte, []byte, netip.AddrPort) bool { return false }

// readDirectly leaves everything to package net.
func readDirectly(*net.UDPConn, func([]byte, netip.AddrPort)) {}
