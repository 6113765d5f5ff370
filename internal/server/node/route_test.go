package node

import (
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/transport"
)

func TestRouteRoundTripIgnoresFaultyPeersAndQueues(t *testing.T) {
	peers := []transport.Peer{{Connected: true, RoundTrip: 9000}, {Connected: true, RoundTrip: 300}, {RoundTrip: 800}}
	for _, x := range []struct {
		f          int
		uplinkBits int64
		want       time.Duration
	}{{1, 9_500_000, 300 * time.Millisecond}, {1, 0, 0}, {2, 9_500_000, 0}} {
		var cfg config.Config
		cfg.Cluster.F, cfg.Node.Network.UplinkBits = x.f, x.uplinkBits
		if got := routeRoundTrip(&cfg, peers); got != x.want {
			t.Errorf("%+v: got %v", x, got)
		}
	}
}
