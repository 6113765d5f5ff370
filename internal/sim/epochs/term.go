package epochs

import (
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/engine/wal"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/sim/driver"
	"github.com/primebft/prime/internal/sim/kernel"
)

// term is a replica in one epoch, from a start to its end: its part in reconfigurations, and its driver's scenario.
type term struct {
	*driver.Driver
	world  *dynasty
	site   *site
	reign  *reign
	cut    bool // what had not arrived when it ended is lost
	waits  bool // for the state with which its epoch began: it is given nothing else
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

// String names the replica and its epoch.
func (t *term) String() string { return fmt.Sprintf("%s of epoch %d", t.ID, t.reign.Cluster.Epoch) }

// calendar is what all calendars say that are right.
func (y *dynasty) calendar() int64 { return kernel.Calendar + int64(y.now) }

// calendar is what that of a machine says.
func (s *site) calendar(y *dynasty) int64 { return y.calendar() + int64(s.off) }

// newTerm creates a replica, without a host, for the epoch in a machine's data directory. started is true if the
// process starts, and false if only the next epoch begins.
func (y *dynasty) newTerm(s *site, started bool) (t *term, err error) {
	r := s.running
	t = &term{world: y, site: s, reign: r}
	settings := driver.LocalSettings(r.id(s), s.node, r.Cluster)
	settings.Seed[0], settings.Seed[1] = byte(s.number), byte(r.Cluster.Epoch)
	if t.Driver, err = driver.New(t, r.Setup, s.keyIn(r), settings, &s.states); err != nil {
		return nil, err
	}
	if started {
		s.app = driver.HashApp{}
		s.process = driver.NewApplication(&s.app, s.node.Queues)
	}
	t.Offset = y.now
	t.Attach(s.process)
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
	t.waits = true
	t.world.note("%s: %s waits for a state transfer", s, t)
}

// inherited is the checkpoint with which the epoch begins; nil if this machine does not have it.
func (t *term) inherited() *driver.Checkpoint {
	s := t.site
	d := t.reign.Forced
	if d == nil {
		return s.states.Find(s.ending.Before(t.reign.Cluster.Epoch))
	}
	from := d.Change.Survivors
	s.states.Remove(func(c *driver.Checkpoint) bool { return c.Ordinal > from.Ordinal })
	return s.states.Match(from.Ordinal, from.Digest)
}

// corrupt starts a Byzantine replica, which has no stored state and installs a checkpoint of its peers.
func (y *dynasty) corrupt(t *term, from *driver.Checkpoint) error {
	if err := t.Start(); err != nil {
		return err
	}
	t.Corrupt(driver.Adversary{Attacks: t.site.attacks, Pause: 100 * time.Millisecond,
		Rand: rand.New(rand.NewPCG(y.options.Seed, 600+uint64(t.site.number)))})
	if from != nil {
		t.Install(from)
	}
	t.Arm()
	return nil
}

func (t *term) Now() clock.Instant { return t.world.now }

func (t *term) Calendar() int64 { return t.site.calendar(t.world) }

func (t *term) Fail(format string, args ...any) {
	t.world.fail("epoch %d: %s", t.reign.Cluster.Epoch, fmt.Sprintf(format, args...))
}

func (t *term) Step(input func(now clock.Instant)) {
	if !t.Ended && !t.waits {
		t.Apply(input)
		t.Arm()
	}
}

func (t *term) Schedule(work driver.Task, done func()) {
	y := t.world
	y.at(work.End(y.now, y.rng, y.plan.commit, y.plan.snapshot), done)
}

func (t *term) Committed(_ *host.Write, _ error, input func(now clock.Instant)) { t.Step(input) }

func (t *term) Completes(*driver.Checkpoint) bool {
	return !t.world.storm() || t.site.liar() || t.world.rng.IntN(8) > 0
}

func (t *term) Observe(out *host.Output) bool {
	if !t.site.liar() && !t.obeys(out) {
		return false
	}
	t.settled(out.Stable)
	return true
}

func (t *term) Replayed(_ *wal.Entry, out *effect.Output) error {
	t.settled(out.Stable)
	return nil
}

func (t *term) Delivered(e *effect.Delivery) {
	s, y := t.site, t.world
	if e.Quiet || s.liar() {
		return
	}
	switch err := s.app.Follows(e); {
	case err != nil:
		y.fail("%s %v", t, err)
	case e.Jump != nil:
		y.court.jumped(t)
	default:
		y.court.executes(t, e)
	}
	if y.report.Violation == nil {
		y.readers.executed(t, e)
	}
}
