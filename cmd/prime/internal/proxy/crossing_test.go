package proxy

import (
	"strconv"
	"testing"
	"time"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/dialcount"
	"github.com/primebft/prime/internal/sim/vtime"
)

func TestProxyKeepsItsConnections(t *testing.T) {
	network := dialcount.New(vtime.NewNetwork())
	runOn(t, network, config.NewestRules, func(t *testing.T, f *fixture) {
		f.config.OnChange = func(config.Cluster) {} // like its cluster file, this needs whole configurations
		var c *caller
		network.Run(func() { c = f.start() })
		vtime.Elapse(time.Second)
		if opened := network.Take(); len(opened) != len(f.IDs()) {
			t.Fatalf("the proxy has started with these connections: %v", opened)
		}
		for i, edits := range []config.Edits{
			{Settings: []string{"limits.sessions=20000"}},
			{AddClients: [][32]byte{client.PublicKey(client.NewKey())}},
		} {
			f.Reconfigure(edits)
			c.want(strconv.Itoa(i+1), "POST /v1/updates", "add")
			c.want(strconv.Itoa(i+1), "POST /v1/queries", "get")
			vtime.Elapse(5 * time.Second)
			c.ok("GET /readyz", "")
			if opened := network.Take(); len(opened) > 0 {
				t.Errorf("for the change %+v, the proxy has opened these connections: %v", edits, opened)
			}
		}
	})
}
