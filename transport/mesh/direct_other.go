//go:build !linux

package mesh

import (
	"net/netip"
	"syscall"

	"github.com/primebft/prime/internal/sys/vnet"
)

// writeDirectly leaves everything to package net.
func writeDirectly(syscall.RawConn, []byte, []byte, netip.AddrPort) bool { return false }

// readDirectly leaves everything to package net.
func readDirectly(vnet.PacketConn, func([]byte, netip.AddrPort)) {}
