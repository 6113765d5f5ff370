package epochs

import (
	"time"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/cluster"
	"github.com/primebft/prime/internal/sim/driver"
)

// term is a replica in one epoch, from a start to its end: its part in reconfigurations, and its driver's scenario.
type term struct {
	*cluster.Replica
	cluster.NoHooks
	world  *dynasty
	site   *site
	reign  *reign
	silent bool // it was started to take part in nothing, because it needs a new key
	plan   membership.Plan
	check  membership.Check // for lost state, while it lasts
	forgot bool             // … and has found out that it has
	since  *host.Certainty  // when it found out that it has not; nil: it never doubted that

	member *membership.Member // nil: it is a liar's
	state  membership.State   // as the Member says
	why    string             // likewise
	wakes  clock.Instant      // when that wants to be woken
	over   bool               // the epoch is, and a quorum has the last checkpoint
}

// newTerm creates a replica, without a host, for the epoch in a machine's data directory. started is true if the
// process starts, and false if only the next epoch begins.
func (y *dynasty) newTerm(s *site, started bool) (t *term, err error) {
	r := s.running
	t = &term{world: y, site: s, reign: r}
	if started {
		s.StartProcess(s.Node.Queues)
	}
	if t.Replica, err = s.NewReplica(r.Epoch, s.keyIn(r), t); err != nil {
		return nil, err
	}
	t.Settings.Seed[0], t.Settings.Seed[1], t.Offset = byte(s.Number), byte(r.Cluster.Epoch), y.Now
	return t, nil
}

// begin gives a core that has seen nothing of its epoch the state with which that began, if this machine has it.
func (t *term) begin() {
	s := t.site
	if t.Host.Begins(t.reign.first().Cluster.Epoch) {
		t.Arm()
		return
	}
	if c := t.inherited(); c != nil {
		s.newest = c
		t.Install(c)
		return
	}
	t.Passive = true
	t.world.Logf("%s: %s waits for a state transfer", s, t)
}

// inherited is the checkpoint with which the epoch begins; nil if this machine does not have it.
func (t *term) inherited() *driver.Checkpoint {
	s := t.site
	d := t.reign.Forced
	if d == nil {
		return s.Checkpoints.Find(s.ending.Before(t.reign.Cluster.Epoch))
	}
	from := d.Change.Survivors
	s.Checkpoints.Remove(func(c *driver.Checkpoint) bool { return c.Ordinal > from.Ordinal })
	return s.Checkpoints.Match(from.Ordinal, from.Digest)
}

// corrupt starts a Byzantine replica, which has no stored state and installs a checkpoint of its peers.
func (y *dynasty) corrupt(t *term, from *driver.Checkpoint) error {
	if err := t.Attack(600); err != nil {
		return err
	}
	if from != nil {
		t.Install(from)
	}
	t.Arm()
	return nil
}

// connected is the number of replicas of its epoch that the replica reaches, itself included.
func (t *term) connected() int { return t.Peers().Len() + 1 }

// settled notes a checkpoint that a quorum has, if there is one.
func (t *term) settled(stable *effect.Stable) {
	if s := t.site; stable != nil && (s.newest == nil || stable.Ordinal > s.newest.Ordinal) {
		s.newest = &driver.Checkpoint{Ordinal: stable.Ordinal, Digest: stable.Digest}
	}
}

// take puts a checkpoint of others on the disk, and goes on with it.
func (t *term) take(c *driver.Checkpoint) {
	t.world.Transfers++
	if t.Passive {
		t.site.newest, t.Passive = c, false
	}
	t.Install(c)
}

func (t *term) Crash(d time.Duration) { t.world.away(t.site, d) }

func (t *term) OnStop() { t.site.term = nil }

func (t *term) OnReplay(out *effect.Output) { t.settled(out.Stable) }

func (t *term) OnOutput(out *host.Output) bool {
	if !t.site.Byzantine() && !t.obeys(out) {
		return false
	}
	t.settled(out.Stable)
	return true
}

func (t *term) OnSend(env *wire.Envelope) {
	t.world.spy.hears(t, env)
	if r := t.reign; r.Wire.Batches && env.Kind == wire.KindPreorderRequest && !t.site.ByzantineIn(r.Epoch) &&
		!r.Accepts(t.ID, env) {
		t.world.Fatalf("%s sends a request that its peers refuse", t)
	}
}

func (t *term) OnExecute(d *effect.Delivery, first bool) {
	y := t.world
	if y.anew != nil && first {
		y.anew.executes(t, d)
	} else if y.anew == nil {
		y.court.executes(t, d, first)
	}
	if y.Violation == nil {
		y.readers.executed(t, d)
	}
}
