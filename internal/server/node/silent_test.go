package node

import (
	"crypto/ed25519"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/apply/reply"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/crypto/sign"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/transport"
)

// witness is an application that remembers the updates that it was given.
type witness struct {
	mu   sync.Mutex
	seen []string
}

func (w *witness) Deliver(batch []app.Record) [][]byte {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, r := range batch {
		if !r.NoOp() {
			w.seen = append(w.seen, fmt.Sprintf("%.20q", r.Payload))
		}
	}
	return make([][]byte, len(batch))
}

// sees waits for a client's last update, and demands that nothing but the client's came before.
func (w *witness) sees(t *testing.T, who string) {
	t.Helper()
	var seen []string
	wait.For(t, func() error {
		w.mu.Lock()
		defer w.mu.Unlock()
		if seen = slices.Clone(w.seen); !slices.Contains(seen, `"last"`) {
			return fmt.Errorf("%s has %v", who, seen)
		}
		return nil
	})
	if !slices.Equal(seen, []string{`"between"`, `"last"`}) {
		t.Errorf("%s has %v", who, seen)
	}
}

// signed is an update with its client's signature.
func (c *cluster) signed(key ed25519.PrivateKey, seq uint64, payload []byte) wire.Update {
	scheme, err := sign.ForRule(config.VerificationRule)
	if err != nil {
		c.tb.Fatal(err)
	}
	u := wire.Update{Client: wire.ClientID(key.Public().(ed25519.PublicKey)), Seq: seq, Payload: payload}
	sign.SignUpdate(scheme, key, c.Config.ID, &u)
	return u
}

// force has r1 introduce updates together, without any check, and returns why each had no effect.
func (c *cluster) force(updates ...wire.Update) (why []effect.Why) {
	outcomes := make([]chan reply.Reply, len(updates))
	for i, u := range updates {
		outcomes[i], _ = outcomeOf(c.nodes[0], u)
	}
	c.nodes[0].intake.queue.Put(0, updates...)
	for _, outcome := range outcomes {
		wait.Until(c.tb, "r1 has executed it", func() bool { return len(outcome) > 0 })
		why = append(why, (<-outcome).Refused)
	}
	return why
}

// disguises are payloads with which a replica might try to reach the application.
func disguises(epoch uint32) [][]byte {
	all := [][]byte{nil, []byte("small"), make([]byte, 60<<10), []byte(host.Filler), []byte(host.Filler + "!")}
	for _, begins := range []uint32{epoch, epoch + 1, epoch + 2} {
		d := reconfig.Decision{Epoch: begins, Until: reconfig.Forever,
			Votes: []reconfig.Vote{{Replica: 1}, {Replica: 2}, {Replica: 3}}}
		all = append(all, d.Payload(), append(d.Payload(), "and more"...))
	}
	return all
}

// TestReplicaThatSubmitsAllTheSame: with replicas_submit = false nothing that r1 introduces under its key reaches an
// application: not where it is ordered, not at a replica that catches up, and not at one that goes through its log.
func TestReplicaThatSubmitsAllTheSame(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	for _, mode := range []config.StorageMode{config.StorageDurable, config.StorageEphemeral} {
		vtime.Run(t, string(mode), func(t *testing.T) { submitAllTheSame(t, mode) })
	}
}

func submitAllTheSame(t *testing.T, mode config.StorageMode) {
	customer := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	c := newCluster(t, 1, 0, func(c *config.Cluster, n *config.Node) {
		n.Storage.Mode = mode
		c.Clients = [][32]byte{[32]byte(customer.Public().(ed25519.PublicKey))}
	})
	open := func(id int) *witness {
		o, w := Options{Check: true}, &witness{}
		if mode == config.StorageDurable { // the others know of no changes
			var err error
			if o.Changes, err = reconfig.OpenChain(c.config(id).Dir); err != nil {
				t.Fatal(err)
			}
		}
		c.open(id, w, o)
		return w
	}
	sink := c.net.Endpoint(4) // or what is sent to r4 would wait for it
	if err := sink.Start(func(int, transport.Class, []byte) {}); err != nil {
		t.Fatal(err)
	}
	apps := []*witness{open(1), open(2), open(3)}
	own := c.config(1)
	if err := c.nodes[0].Submit(c.signed(own.Key, 1, []byte("honest"))); !errors.Is(err, ErrReplicaUpdates) {
		t.Errorf("a correct replica says %v", err)
	}
	var together []wire.Update
	for i, payload := range disguises(own.Cluster.Epoch) {
		if why := c.force(c.signed(own.Key, uint64(1+i), payload)); why[0] != effect.Silent {
			t.Errorf("%.40q has the outcome %v", payload, why)
		}
		together = append(together, c.signed(own.Key, uint64(100+i), payload))
	}
	c.force(slices.Insert(together, 2, c.signed(customer, 1, []byte("between")))...)
	c.force(c.signed(customer, 2, []byte("last")))
	_ = sink.Close()
	apps = append(apps, open(4))
	for i, w := range apps {
		w.sees(t, fmt.Sprint("r", i+1))
	}
	c.agree(1, 2, 3, 4)
	if mode == config.StorageDurable {
		if err := c.nodes[1].CloseNow(); err != nil {
			t.Fatal(err)
		}
		open(2).sees(t, "r2, started again,")
	}
}
