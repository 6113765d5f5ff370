package client

import (
	"testing"

	"github.com/primebft/prime/config"
)

func TestHomeSurvivesReconfigurations(t *testing.T) {
	member := func(id int, address string, key byte) config.Replica {
		return config.Replica{ID: id, ClientAddress: address, PublicKey: append(make([]byte, 31), key)}
	}
	cluster := func(members ...config.Replica) config.Cluster {
		return config.Cluster{ID: [32]byte{1}, Epoch: 1, Replicas: members, Limits: config.DefaultLimits()}
	}
	cfg := FromCluster(cluster(member(1, "a:1", 1), member(2, "b:1", 2)), NewKey())
	cfg.Home = 2
	if err := cfg.fill(); err != nil {
		t.Fatal(err)
	}
	moved := member(2, "c:1", 3)
	moved.Identity = cfg.Replicas[1].PublicKey
	for name, x := range map[string]struct {
		next config.Cluster
		want int
	}{
		"key rotation":      {cluster(member(1, "a:1", 1), member(2, "b:1", 3)), 2},
		"swapped addresses": {cluster(member(1, "b:1", 1), member(2, "a:1", 2)), 2},
		"moved and rotated": {cluster(member(1, "a:1", 1), moved), 2},
		"renumbered":        {cluster(member(1, "b:1", 3)), 1},
		"removed":           {cluster(member(1, "a:1", 1), member(2, "c:1", 3)), 0},
	} {
		if got, err := cfg.after(x.next); err != nil || got.Home != x.want {
			t.Errorf("%s: home is %d, want %d: %v", name, got.Home, x.want, err)
		}
	}
}
