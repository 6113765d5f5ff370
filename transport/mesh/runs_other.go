//go:build !linux

package mesh

import "github.com/primebft/prime/internal/sys/vnet"

// joins: this system takes one datagram in a call.
func joins(vnet.PacketConn) bool { return false }

func appendLength(control []byte, _ int) []byte { return control }

func lengthOf([]byte) int { return 0 }
