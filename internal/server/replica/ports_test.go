package replica

import (
	"slices"
	"testing"

	"github.com/primebft/prime/config"
)

func TestWhichKeysArePaced(t *testing.T) {
	self, peer, client, reader, outsider := [32]byte{1}, [32]byte{2}, [32]byte{3}, [32]byte{4}, [32]byte{5}
	for open, want := range map[bool][][32]byte{false: {peer, outsider}, true: {peer}} {
		p := newPorts(config.Config{Node: config.Node{ID: 1}, Cluster: config.Cluster{AnyClient: open,
			Replicas: []config.Replica{{ID: 1, PublicKey: self[:]}, {ID: 2, PublicKey: peer[:]}},
			Clients:  [][32]byte{client}, Readers: [][32]byte{reader}}}, nil)
		for _, key := range [][32]byte{self, peer, client, reader, outsider} {
			if got := p.paced(key); got != slices.Contains(want, key) {
				t.Errorf("any client: %t; key %d is paced: %t", open, key[0], got)
			}
		}
	}
}
