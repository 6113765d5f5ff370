package node

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/apply/reply"
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/lab/transport/memory"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/proto/wire"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// patience is how long a test waits for something that has to happen.
const patience = wait.Timeout

// cluster is a cluster in memory whose replicas are opened one by one.
type cluster struct {
	*testcluster.Cluster
	tb    testing.TB
	net   *memory.Network
	nodes []*Node              // nil until opened
	keys  []ed25519.PrivateKey // of the clients; see update
	seqs  []uint64
	logs  []*logBuffer

	timing func(*core.Timing) // see Options
	hooks  Hooks              // of the nodes that are opened next
}

func newCluster(tb testing.TB, f, k int, change func(*config.Cluster, *config.Node)) *cluster {
	tb.Helper()
	return newClusterWith(tb, testcluster.Options{F: f, K: k, Configure: change})
}

func newClusterWith(tb testing.TB, o testcluster.Options) *cluster {
	tb.Helper()
	c := &cluster{Cluster: testcluster.New(tb, o), tb: tb}
	n := c.Group.N()
	c.net, c.nodes, c.seqs = memory.NewNetwork(n), make([]*Node, n), make([]uint64, n)
	for range n {
		c.logs, c.keys = append(c.logs, new(logBuffer)), append(c.keys, c.ClientKey())
	}
	return c
}

// config is the configuration of replica id.
func (c *cluster) config(id int) config.Config {
	c.tb.Helper()
	return c.Load(id)
}

// open starts replica id, which is closed when the test ends. The call that completes the cluster waits until all
// replicas run. A restart does not wait.
func (c *cluster) open(id int, a app.Application, o Options) *Node {
	c.tb.Helper()
	if o.timing = c.timing; o.Transport == nil {
		o.Transport = c.net.Endpoint(id)
	}
	o.Log = slog.New(slog.NewTextHandler(c.logs[id-1], nil))
	n := testcluster.Open(c.tb, c.Load(id), func(cfg config.Config) (*Node, error) {
		return startNode(cfg, a, o, c.hooks)
	})
	first := c.nodes[id-1] == nil
	c.nodes[id-1] = n
	if first && !slices.Contains(c.nodes, nil) {
		testcluster.WaitRunning(c.tb, c.nodes...)
	}
	return n
}

// openAll starts all replicas that have not been started.
func (c *cluster) openAll() {
	c.tb.Helper()
	for i, n := range c.nodes {
		if n == nil {
			c.open(i+1, echo, Options{Check: true})
		}
	}
}

var echo = app.Func(func(r app.Record) []byte { return r.Payload })

// update is the next update of the listed client that submits at replica id.
func (c *cluster) update(id int, payload []byte) wire.Update {
	c.seqs[id-1]++
	if c.Config.Auth == config.AuthReplica {
		client := wire.ClientID(c.keys[id-1].Public().(ed25519.PublicKey))
		return wire.Update{Client: client, Seq: c.seqs[id-1], Payload: payload}
	}
	return c.signed(c.keys[id-1], c.seqs[id-1], payload)
}

// ownUpdate is update under the replica's own key, as for fillers, reconfigurations and checkpoint requests.
func (c *cluster) ownUpdate(id int, payload []byte) wire.Update {
	c.seqs[id-1]++
	return c.signed(c.nodes[id-1].cfg.Key, c.seqs[id-1], payload)
}

// outcomeOf subscribes to the next reply to an update, until that reply arrives or cancel is called.
func outcomeOf(n *Node, u wire.Update) (outcome chan reply.Reply, cancel func()) {
	outcome = make(chan reply.Reply, 1)
	ctx, cancel := context.WithCancel(context.Background())
	var first sync.Once
	context.AfterFunc(ctx, n.Replies().Follow(u.Client, func(r reply.Reply) {
		if r.Seq == u.Seq {
			first.Do(func() { outcome <- r })
			cancel()
		}
	}))
	return outcome, cancel
}

// submit hands an update in at replica id and returns where its outcome will be.
func (c *cluster) submit(id int, payload []byte) (<-chan reply.Reply, error) {
	u := c.update(id, payload)
	outcome, cancel := outcomeOf(c.nodes[id-1], u)
	if err := c.nodes[id-1].Submit(u); err != nil {
		cancel()
		return nil, err
	}
	return outcome, nil
}

// run hands in updates at replica id, some under way at once, and waits until all have been executed and answered.
func (c *cluster) run(id, count int) error {
	const together = 100
	for done := 0; done < count; {
		var outcomes []<-chan reply.Reply
		var payloads [][]byte
		for range min(together, count-done) {
			payload := fmt.Appendf(nil, "r%d-%d", id, done)
			outcome, err := c.submit(id, payload)
			if err != nil {
				return fmt.Errorf("update %d of r%d: %w", done, id, err)
			}
			outcomes, payloads = append(outcomes, outcome), append(payloads, payload)
			done++
		}
		for i, outcome := range outcomes {
			select {
			case r := <-outcome:
				if r.Refused != 0 || !bytes.Equal(r.Result, payloads[i]) {
					return fmt.Errorf("%q at r%d: %+v", payloads[i], id, r)
				}
			case <-time.After(patience):
				return fmt.Errorf("%q at r%d: no result; %+v", payloads[i], id, c.nodes[id-1].Status())
			}
		}
	}
	return nil
}

// runAll runs updates at several replicas at once.
func (c *cluster) runAll(count int, ids ...int) {
	c.tb.Helper()
	var wg sync.WaitGroup
	for _, id := range ids {
		wg.Go(func() {
			if err := c.run(id, count); err != nil {
				c.tb.Error(err)
			}
		})
	}
	wg.Wait()
}

// agree waits until these replicas have as many records as the furthest, and checks that their streams are equal.
func (c *cluster) agree(ids ...int) {
	c.tb.Helper()
	var top delivery.Position
	for _, id := range ids {
		if p := c.nodes[id-1].Records().Position(); p.Ordinal > top.Ordinal {
			top = p
		}
	}
	for _, id := range ids {
		n := c.nodes[id-1]
		wait.For(c.tb, func() error {
			if p := n.Records().Position(); p.Ordinal < top.Ordinal {
				return fmt.Errorf("r%d is at ordinal %d of %d", id, p.Ordinal, top.Ordinal)
			}
			return nil
		})
		if sum, ok := n.Records().DigestAt(top.Ordinal); !ok || sum != top.Digest {
			c.tb.Errorf("r%d: digest at %d is %x (%v), want %x", id, top.Ordinal, sum, ok, top.Digest)
		}
	}
}

// logBuffer keeps what is logged.
type logBuffer struct {
	mu    sync.Mutex
	bytes bytes.Buffer
}

func (l *logBuffer) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.bytes.Write(b)
}

func (l *logBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.bytes.String()
}

var errTest = errors.New("test")
