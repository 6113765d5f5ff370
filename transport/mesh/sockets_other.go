//go:build !linux

package mesh

import (
	"net/netip"

	"github.com/primebft/prime/internal/sys/vnet"
)

// bindSockets opens one socket for all classes: this system has no way to tell them apart on one port.
func bindSockets(at netip.AddrPort) (sockets, error) {
	conn, err := vnet.ListenUDP(at, nil)
	if err != nil {
		return sockets{}, err
	}
	s := sockets{all: []vnet.PacketConn{conn}, whole: keepWhole(conn)}
	for _, c := range datagramClasses {
		s.class[c-1] = conn
	}
	return s, nil
}
