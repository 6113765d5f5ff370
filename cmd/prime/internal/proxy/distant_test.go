package proxy

import (
	"testing"
	"time"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sim/memnet"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/primetest"
)

//make:test-slow
func TestReadinessFollowsTheRoundTrip(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	network := memnet.New()
	network.Latency, network.Unbounded = 100*time.Millisecond, true
	vtime.TestOn(t, network, func(t *testing.T) {
		cluster := primetest.New(t, func(int, string) (*counter, error) { return &counter{}, nil },
			primetest.WithConfig(func(_ *config.Cluster, n *config.Node) { *n = config.WAN() }))
		f := &fixture{cluster, t, client.FromCluster(cluster.Config(), cluster.ClientKey()), readSpecification(t)}
		c := f.start()
		c.send("POST /v1/updates?timeout=22", "28s")
		c.ok("GET /readyz", "")
		vtime.Elapse(2 * time.Second)
		c.fails("503 unavailable no", "GET /readyz", "")
		vtime.Elapse(5 * time.Second) // until the applications return
	})
}
