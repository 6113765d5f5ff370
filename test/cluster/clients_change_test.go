package cluster

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sim/vtime"
)

// customer is an external client that submits updates, one after the other, until it is told to stop.
type customer struct {
	*client.Client
	name  string
	id    [32]byte
	key   ed25519.PrivateKey
	knows chan config.Cluster // the changes that it hears of
	stop  atomic.Bool
	count int
	err   chan error
}

func newCustomer(name string) *customer {
	key := client.NewKey()
	return &customer{name: name, id: client.PublicKey(key), key: key, knows: make(chan config.Cluster, 10),
		err: make(chan error, 1)}
}

// listedCustomer returns a customer with a key that the cluster lists.
func (p *plan) listedCustomer(name string) *customer {
	c := newCustomer(name)
	c.key = p.ClientKey()
	c.id = client.PublicKey(c.key)
	return c
}

// dial connects with a configuration of the cluster, which may be an earlier one.
func (c *customer) dial(tb testing.TB, known config.Cluster) error {
	tb.Helper()
	cfg := client.FromCluster(known, c.key)
	cfg.OnChange = func(next config.Cluster) { c.knows <- next }
	made, err := client.Dial(within(tb), cfg)
	if err == nil {
		c.Client = made
		tb.Cleanup(func() { made.Close() })
	}
	return err
}

// submit submits one update, and wants its own result.
func (c *customer) submit(ctx context.Context) error {
	payload := fmt.Sprint(c.name, "-", c.count)
	r, err := c.Submit(ctx, []byte(payload))
	if err == nil && string(r.Value) != payload {
		err = fmt.Errorf("the result of %s is %q", payload, r.Value)
	}
	if err == nil {
		c.count++
	}
	return err
}

func (c *customer) begin() {
	go func() {
		for !c.stop.Load() {
			ctx, cancel := context.WithTimeout(context.Background(), patience)
			err := c.submit(ctx)
			if cancel(); err != nil {
				c.err <- fmt.Errorf("%s, after %d updates: %w", c.name, c.count, err)
				return
			}
			vtime.Elapse(5 * time.Millisecond) // otherwise each virtual second costs a thousand updates
		}
		c.err <- nil
	}()
}

// hears waits until the client has come to an epoch.
func (c *customer) hears(tb testing.TB, epoch uint32) {
	tb.Helper()
	for ctx := within(tb); ; {
		select {
		case next := <-c.knows:
			if next.Epoch == epoch {
				return
			}
		case <-ctx.Done():
			tb.Fatalf("%s does not hear of epoch %d: %+v", c.name, epoch, c.Replicas())
		}
	}
}

// planFor is a cluster that admits these clients.
func planFor(tb testing.TB, customers ...*customer) *plan {
	tb.Helper()
	return newPlan(tb, 1, 0, func(c *config.Cluster, _ *config.Node) {
		c.Limits.OrdinalWindow, c.Limits.CheckpointOrdinals = 16, 32
		for _, b := range customers {
			c.Clients = append(c.Clients, b.id)
		}
		slices.SortFunc(c.Clients, func(a, b [32]byte) int { return slices.Compare(a[:], b[:]) })
	})
}

// TestClientsThroughChanges: clients submit while two of four replicas are replaced, one after the other. Every update
// has its result and exactly one effect. One client is admitted by a change, another removed, and who was away for both
// changes goes from one to the next.
func TestClientsThroughChanges(t *testing.T) { vtime.Test(t, testClientsThroughChanges) }

func testClientsThroughChanges(t *testing.T) {
	often(t)
	busy := []*customer{newCustomer("anna"), newCustomer("bob"), newCustomer("carol")}
	late, away, leaves := newCustomer("late"), newCustomer("away"), newCustomer("leaves")
	p := planFor(t, append(busy, away, leaves)...)
	all, first := p.residents(t), p.current()
	for _, c := range append(busy, leaves) {
		if err := c.dial(t, first); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range busy {
		c.begin()
	}
	if err := late.dial(t, first); !errors.Is(err, client.ErrNotAdmitted) {
		t.Errorf("a client that is not admitted: %v", err)
	}
	if err := leaves.submit(within(t)); err != nil {
		t.Fatal(err)
	}

	running := first
	for i, edits := range []config.Edits{{AddClients: [][32]byte{late.id}}, {RemoveClients: [][32]byte{leaves.id}}} {
		id := i + 2
		r, public := newcomer(t, id)
		edits.Replace = []config.Replica{public}
		next := p.document(t, running, edits).Change.Next
		r.join(t, p, next)
		running = p.change(t, running, edits)
		all[id-1] = r
		reachAll(t, all, running.Epoch)
		for _, c := range busy {
			c.hears(t, running.Epoch)
		}
	}
	leaves.hears(t, running.Epoch)
	if err := leaves.submit(within(t)); !errors.Is(err, client.ErrNotAdmitted) {
		t.Errorf("the client that was removed: %v", err)
	}
	for _, c := range []*customer{late, away} {
		if err := c.dial(t, first); err != nil {
			t.Fatalf("%s: %v", c.name, err)
		}
		c.hears(t, running.Epoch)
		if err := c.submit(within(t)); err != nil {
			t.Errorf("%s: %v", c.name, err)
		}
	}
	want := leaves.count + late.count + away.count
	for _, c := range busy {
		c.stop.Store(true)
		if err := <-c.err; err != nil {
			t.Error(err)
		}
		want += c.count
	}
	wantExecuted(t, want, all...)
}
