package overload_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/state/snapshot"
	"github.com/primebft/prime/internal/state/transfer"
	"github.com/primebft/prime/transport"
)

// fetchAttack needs a stable checkpoint, such as that of a key rotation.
var fetchAttack = attackPlan{name: "withhold-and-fetch", withholds: true, fetches: true, strategy: withholding}

// TestBoundDuringTransfers: blocks and spooled records use only what the protocol leaves of the uplinks. The seeds have
// six replicas, so that one can recover beside a Byzantine one.
func TestBoundDuringTransfers(t *testing.T) {
	if !*everyCell {
		t.Skip("long test: make wide-area runs it")
	}
	plan := paperNetwork(4, fetchAttack.name)
	plan.event, plan.stateMiB, plan.duration = keyRotation, 8, 30*time.Second
	t.Run(fetchAttack.name, func(t *testing.T) { checkScenario(t, plan) })
	for seed := uint64(7); seed <= 12; seed++ {
		plan := scenarioOf(seed)
		plan.event, plan.stateMiB = lostDisk, 512
		t.Run(fmt.Sprint(seed), func(t *testing.T) { checkScenario(t, plan) })
	}
}

// eraseState removes all but the configuration from the directory of a stopped replica.
func (c *sites) eraseState(id int) { testcluster.EraseState(c.t, c.files.ReplicaDir(id)) }

func (c *sites) must(err error) {
	if c.t.Helper(); err != nil {
		c.t.Fatal(err)
	}
}

// wipe rebuilds the last correct replica, and returns when its transfer has begun.
func (c *sites) wipe(id int) {
	c.must(c.replicas[id-1].Close())
	c.eraseState(id)
	c.must(prime.Forget(c.files.Load(id), "rejuvenation"))
	c.joining = testcluster.Open(c.t, c.files.Load(id), c.openSite)
	c.replicas[id-1] = c.joining
	for deadline := time.Now().Add(time.Minute); c.joining.Status().Transfer.Done == 0; vtime.Elapse(time.Second) {
		if time.Now().After(deadline) {
			c.t.Fatalf("r%d has begun no transfer: %s", id, c.joining.Status().State)
		}
	}
}

// checkTransfers fails unless the scenario's transfers have lasted for the whole attack.
func (c *sites) checkTransfers() {
	if c.joining != nil {
		s := c.joining.Status()
		if c.t.Logf("transfer: %s", s.Transfer.Amounts()); s.State != "joining" || s.Transfer.Bytes < 4<<20 {
			c.t.Errorf("the replica is %s with %s, want a transfer in progress", s.State, s.Transfer.Amounts())
		}
	}
	if bytes := c.transferred.Load(); c.attack.fetches {
		if c.t.Logf("the faulty replicas have fetched %d MiB", bytes>>20); bytes < 1<<20 {
			c.t.Error("the attack had no effect")
		}
	}
}

// beginFetching names the stable checkpoint to the faulty replicas.
func (c *sites) beginFetching() {
	r := c.files.Config.Replicas[c.correct[0]-1]
	conn, err := operator.Dial(c.ctx, r.ClientAddress, r.PublicKey, c.keys[0])
	c.must(err)
	defer conn.Close()
	s, err := conn.State(c.ctx)
	c.must(err)
	c.fetched.Store(&transfer.Target{Ordinal: s.Newest, Digest: wire.Digest(s.Digest)})
}

// fetchingLinks lets a faulty replica fetch a checkpoint again and again, once the attack has begun.
func (c *sites) fetchingLinks(id int) func(transport.Transport) (transport.Transport, error) {
	return func(t transport.Transport) (transport.Transport, error) {
		if !c.attack.fetches {
			return t, nil
		}
		return fetchingLinks{t, c, id}, nil
	}
}

type fetchingLinks struct {
	transport.Transport
	c  *sites
	id int
}

// Start gives the frames of transfers to an agent that discards what it has fetched.
func (l fetchingLinks) Start(handle transport.Handler) error {
	c := l.c
	store, err := snapshot.Open(snapshot.Options{Dir: "c", Disk: snapshot.NewMemory(1 << 30)})
	if err != nil {
		return err
	}
	agent := transfer.NewAgent(transfer.AgentOptions{
		Fetch: transfer.Options{Self: group.ID(l.id), N: c.n, F: c.plan.f(), Session: 1 << 62, Store: store},
		Serve: transfer.ServerOptions{N: c.n, Store: store},
		Send: func(to group.ID, frame []byte) {
			l.Send(int(to), transport.Frame{Class: transport.Bulk, Source: l.id, Bytes: frame})
		},
		Done:   func(transfer.Target, *snapshot.Checkpoint) { _ = store.Only(0) },
		Failed: func(_ transfer.Target, err error) { c.t.Error(err) },
	})
	c.running.Go(func() { agent.Run(c.ctx) })
	c.running.Go(func() {
		for ; c.ctx.Err() == nil; vtime.Elapse(50 * time.Millisecond) {
			if t := c.fetched.Load(); t != nil {
				agent.Fetch(*t)
			}
		}
	})
	return l.Transport.Start(func(from int, class transport.Class, frame []byte) {
		if class != transport.Bulk || c.fetched.Load() == nil {
			handle(from, class, frame)
			return
		}
		c.transferred.Add(uint64(len(frame)))
		agent.Deliver(c.ctx, group.ID(from), frame)
	})
}
