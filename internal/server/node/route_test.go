package node

import (
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/transport"
)

func TestRouteRoundTripIgnoresFaultyPeersAndQueues(t *testing.T) {
	for name, x := range map[string]struct {
		k          int
		uplinkBits int64
		connected  []float64 // round trips in milliseconds
		want       time.Duration
	}{
		"one may be faulty":        {0, 9_500_000, []float64{9000, 300, 20}, 300 * time.Millisecond},
		"no pacing":                {0, 0, []float64{9000, 300, 20}, 0},
		"the faulty one is absent": {0, 9_500_000, []float64{300, 20}, 300 * time.Millisecond},
		"k are absent":             {1, 9_500_000, []float64{9000, 300, 20, 20}, 300 * time.Millisecond},
		"no quorum":                {0, 9_500_000, []float64{9000}, 0},
	} {
		var cfg config.Config
		cfg.Cluster.F, cfg.Cluster.K, cfg.Node.Network.UplinkBits = 1, x.k, x.uplinkBits
		cfg.Cluster.Replicas = make([]config.Replica, 4+2*x.k)
		peers := make([]transport.Peer, 3+2*x.k)
		for i, roundTrip := range x.connected {
			peers[i] = transport.Peer{Connected: true, RoundTrip: roundTrip}
		}
		if got := routeRoundTrip(&cfg, peers); got != x.want {
			t.Errorf("%s: got %v, want %v", name, got, x.want)
		}
	}
}
