//go:build !linux

package mesh

import (
	"net/netip"

	"github.com/primebft/prime/internal/sys/vnet"
)

// bindSockets opens one socket for all lanes: this system has no way to tell them apart on one port.
func bindSockets(at netip.AddrPort, _ int) (sockets, error) {
	conn, err := vnet.ListenUDP(at, nil)
	if err != nil {
		return sockets{}, err
	}
	s := sockets{whole: keepWhole(conn)}
	s.add(conn)
	return s, nil
}

// steer does nothing, because there is only one socket.
func (*sockets) steer([]route) error { return nil }
