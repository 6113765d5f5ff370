package cluster

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/net/topology"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/primetest"
	"github.com/primebft/prime/transport"
	"github.com/primebft/prime/transport/mesh"
	"github.com/primebft/prime/transport/overlay"
	"github.com/primebft/prime/transport/overlay/daemon"
)

// recording is all that overlay nodes have forwarded to their neighbours, by the class of the link. Links carry
// BULK messages, and only those, as RECON.
type recording struct {
	mu     sync.Mutex
	frames [transport.Recon + 1][]byte
}

// recordingNode is a node that adds to a recording.
type recordingNode struct {
	mesh.Supply
	*recording
}

func (n recordingNode) Next(peer int, c transport.Class) []byte {
	frame := n.Supply.Next(peer, c)
	n.mu.Lock()
	defer n.mu.Unlock()
	n.frames[c] = append(n.frames[c], frame...)
	return frame
}

// useRecordedOverlay gives each replica a site with one node, and makes these nodes the only path between replicas.
func useRecordedOverlay(t *testing.T, c *primetest.Cluster[*app.Map]) *recording {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	plan := topology.Topology{Name: "recorded"}
	for _, id := range c.IDs() {
		site := fmt.Sprint("site-", id)
		plan.Sites = append(plan.Sites, topology.Site{Name: site, Replicas: []int{id}})
		address := fmt.Sprint("127.0.0.2:", 7000+id)
		plan.Nodes = append(plan.Nodes, topology.Node{ID: id, Site: site, Addresses: []string{address}})
		for other := 1; other < id; other++ {
			plan.Links = append(plan.Links, topology.Link{A: other, B: id, Least: time.Millisecond})
		}
	}
	network, keys, err := topology.New(plan)
	must(err)
	_, key := c.Operator()
	network.Sign(key)
	operators, err := reconfig.ReadOperators(c.Dir(1))
	must(err)
	dir, r, nodes := filepath.Join(t.TempDir(), "net"), new(recording), new(sync.WaitGroup)
	must(topology.Create(dir, network, operators, keys))
	ctx, cancel := context.WithCancel(context.Background())
	t.Cleanup(func() { cancel(); nodes.Wait() })
	record := func(o *overlay.NodeOptions) error {
		o.Between = func(node mesh.Supply, _ func(int)) mesh.Supply { return recordingNode{node, r} }
		return nil
	}
	for _, id := range c.IDs() {
		o := daemon.Options{Dir: filepath.Join(dir, fmt.Sprint("n", id)), Paths: 1, Prepare: record,
			Logger: slog.New(slog.DiscardHandler)}
		must(fsutil.Replace(filepath.Join(o.Dir, config.ClusterFile), c.Config().Encode()))
		nodes.Go(func() {
			if err := daemon.Run(ctx, o); err != nil {
				t.Error(err)
			}
		})
	}
	for _, id := range c.IDs() {
		c.Kill(id)
		testcluster.Edit(t, c.Dir(id), func(_ *config.Cluster, n *config.Node) {
			n.Network.Overlay, n.Network.Direct = filepath.Join(dir, "topology.toml"), false
		})
	}
	for _, id := range c.IDs() {
		c.Restart(id)
	}
	return r
}

// TestOverlayNodesSeeNoPayload: the nodes record all that they forward, while a client submits small and large updates,
// a key rotation starts a new epoch, and a replica falls so far behind that it fetches the state.
func TestOverlayNodesSeeNoPayload(t *testing.T) {
	skipIfShort(t)
	vtime.TestOn(t, vtime.NewNetwork(), func(t *testing.T) {
		const inUpdates, inState = "<update>", "<state!>"
		c := primetest.New(t, func(int, string) (*app.Map, error) {
			return app.NewMap(func(state map[string]string, r app.Record) []byte {
				state["last"] = strings.Repeat(inState, 2<<10)
				return r.Payload
			}, nil), nil
		}, primetest.WithConfig(func(c *config.Cluster, n *config.Node) {
			frequentCheckpoints(config.NewestRules)(c, n)
			c.Limits.RequestBytes, c.Limits.UpdateBytes, c.Limits.History = 256<<10, 256<<10, 16
		}))
		r, client := useRecordedOverlay(t, c), c.Client()
		submit := func(sizes ...int) {
			for _, size := range sizes {
				if _, err := client.Submit(within(t), bytes.Repeat([]byte(inUpdates), size)); err != nil {
					t.Fatal(err)
				}
			}
		}
		submit(1, 100, 5000)
		c.LoseDisk(4) // its new session key starts a new epoch
		c.Restart(4)
		c.WaitConverged()
		submit(1, 100, 5000)
		c.Kill(3)
		for ordinal := c.Replica(1).Status().Ordinal; c.Replica(1).Status().Checkpoints.Stable < ordinal+32; {
			submit(1)
		}
		c.Restart(3)
		c.WaitConverged()
		fetched := c.Replica(3).Status().Checkpoints.Fetched
		r.mu.Lock()
		defer r.mu.Unlock()
		if bulk := len(r.frames[transport.Recon]); fetched < 16<<10 || bulk < 16<<10 {
			t.Errorf("r3 has fetched %d bytes of state, and the nodes have forwarded %d bytes of BULK", fetched, bulk)
		}
		for class := transport.Timely; class <= transport.Recon; class++ {
			t.Logf("%s: %d bytes", class, len(r.frames[class]))
			for _, text := range []string{inUpdates, inState} {
				if n := bytes.Count(r.frames[class], []byte(text)); n > 0 {
					t.Errorf("the nodes have seen %s %d times in %s", text, n, class)
				}
			}
		}
	})
}
