package sim

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/primebft/prime/internal/attack"
	"github.com/primebft/prime/internal/clock"
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/group"
	"github.com/primebft/prime/internal/heavy"
	"github.com/primebft/prime/internal/host"
	"github.com/primebft/prime/internal/membership"
	"github.com/primebft/prime/internal/record"
	"github.com/primebft/prime/internal/sign"
	"github.com/primebft/prime/internal/wire"
	"github.com/primebft/prime/storage/file"
)

// term is a replica in one epoch, from a start to its end.
type term struct {
	world  *dynasty
	site   *site
	reign  *reign
	id     group.ID
	host   *host.Host
	signer *sign.Signer
	worker *heavy.Worker
	log    *file.Log // nil: a liar remembers nothing
	writer record.Writer
	began  clock.Instant // when its clock was at 0
	armed  clock.Instant
	ended  bool
	cut    bool            // what had not arrived when it ended is lost
	waits  bool            // for the state with which its epoch began: it is given nothing else
	silent bool            // it was started to take part in nothing, because it needs a new key
	doubts bool            // it does not know yet whether it has forgotten something
	forgot bool            // … and has found out that it has
	since  *host.Certainty // when it found out that it has not; nil: it never doubted that
	lacks  *effect.Stable
	last   clock.Instant // that it remembers of earlier starts; clock.Never: none

	member *membership.Member // nil: it is a liar's
	state  membership.State   // as the Member says
	why    string             // likewise
	wakes  clock.Instant      // when that wants to be woken
	over   bool               // the epoch is, and a quorum has the last checkpoint
}

// String names the replica and its epoch.
func (t *term) String() string { return fmt.Sprintf("%s of epoch %d", t.id, t.reign.cluster.Epoch) }

// local is the instant that the replica's own clock shows.
func (t *term) local() clock.Instant { return t.world.now - t.began }

// calendar is what all calendars say that are right.
func (y *dynasty) calendar() int64 { return calendar + int64(y.now) }

// calendar is what that of a machine says.
func (s *site) calendar(y *dynasty) int64 { return y.calendar() + int64(s.off) }

// newTerm is a replica of the epoch that a machine's folder says, without a host.
func (y *dynasty) newTerm(s *site) (t *term, c core.Config, err error) {
	r := s.running
	t = &term{world: y, site: s, reign: r, id: r.id(s), armed: clock.Never, began: y.now}
	c = core.Config{Self: t.id, Group: r.group, Epoch: r.cluster.Epoch, Incarnations: r.incarnations(), Limits: r.limits,
		Timing: y.plan.timing, Wall: s.calendar(y)}
	c.Seed[0], c.Seed[1] = byte(s.number), byte(c.Epoch)
	if t.signer, err = sign.NewSigner(r.keyring, checksum{}, t.id, s.keyIn(r)); err != nil {
		return nil, c, err
	}
	t.worker, err = heavy.New(t.id, r.group, r.wire, r.verifier.Verify)
	return t, c, err
}

// begin gives a core that has seen nothing of its epoch the state with which that began, if this machine has it.
func (t *term) begin() {
	s := t.site
	if t.host.Begins(1) {
		t.arm()
		return
	}
	if c := t.inherited(); c != nil {
		s.newest = c
		t.fetched(c)
		return
	}
	t.waits = true
	t.world.note("%s: %s waits for the state of others", s, t)
}

// inherited is the checkpoint with which the epoch begins; nil if this machine does not have it.
func (t *term) inherited() *lifeState {
	s := t.site
	d := t.origin()
	if d == nil {
		return s.state(s.ending.Before(t.reign.cluster.Epoch))
	}
	from := d.Change.Survivors
	s.states = slices.DeleteFunc(s.states, func(c *lifeState) bool { return c.ordinal > from.Ordinal })
	if c := s.state(from.Ordinal); c != nil && [32]byte(c.digest) == from.Digest {
		return c
	}
	return nil
}

// fetched gives the core the state of a checkpoint.
func (t *term) fetched(c *lifeState) {
	state, err := t.parse(c)
	if err != nil {
		t.world.fail("%s: the state of ordinal %d cannot be read: %v", t, c.ordinal, err)
		return
	}
	t.waits = false
	t.do(func(now clock.Instant) { t.host.Fetched(now, state, c.digest) })
}

// corrupt gives a replica the host of an attacker, who remembers nothing and goes on with the state of others.
func (y *dynasty) corrupt(t *term, c core.Config, from *lifeState) (err error) {
	header := t.reign.keyring.Header(t.id)
	if t.host, err = host.New(host.Config{Rules: t.reign.rules, Core: c, Header: header}); err != nil {
		return err
	}
	seat := &attack.Host{Self: t.id, Group: c.Group, Incarnations: c.Incarnations, Limits: c.Limits,
		Pause: 100 * time.Millisecond, Rand: rand.New(rand.NewPCG(y.options.Seed, 600+uint64(t.site.number))),
		Allies: group.SetOf(t.id)}
	seat.Sign = func(m wire.Message) *wire.Envelope {
		env := wire.NewEnvelope(header, t.signer.Complete(m))
		t.signer.Sign([]*wire.Envelope{env})
		return env
	}
	seat.SignAs = func(_ group.ID, m wire.Message) *wire.Envelope { return seat.Sign(m) }
	seat.Twin = func() core.Machine {
		twin, err := t.reign.rules.New(c)
		if err != nil {
			panic(err) // it was possible once
		}
		return twin
	}
	for _, name := range t.site.attacks {
		if b, ok := attack.Named(name); ok {
			t.host.Wrap(func(m core.Machine) core.Machine { return b.Wrap(seat, m) })
		}
	}
	if from != nil {
		t.site.keep(from)
		t.fetched(from)
	}
	t.arm()
	return nil
}

// do lets a replica do something, if it is there.
func (t *term) do(what func(now clock.Instant)) {
	if t.ended || t.waits {
		return
	}
	what(t.local())
	t.flush()
	t.arm()
}

// arm has a replica woken when it wants to be.
func (t *term) arm() {
	due := t.host.Deadline()
	if due == clock.Never || t.ended {
		return
	}
	at := max(due+t.began, t.world.now)
	if at >= t.armed && t.armed > t.world.now {
		return
	}
	t.armed = at
	t.world.at(at, func() {
		if t.armed == at {
			t.armed = clock.Never
			t.do(t.host.Wake)
		}
	})
}

// flush carries out what a replica asks for now.
func (t *term) flush() {
	y := t.world
	out := *t.host.Flush(t.local())
	if !t.site.liar() && !t.obeys(&out) {
		return
	}
	for i := range out.Deliver {
		t.deliver(&out.Deliver[i])
	}
	t.say(out.Sends)
	for i := range out.Jobs {
		done := t.worker.Do(out.Jobs[i])
		y.after(10*time.Microsecond, func() { t.do(func(now clock.Instant) { t.host.Step(now, core.Input{Done: &done}) }) })
	}
	if image := out.Encode; image != nil {
		t.host.Encoded(image, image.Parts(host.PartBytes))
	}
	if out.Write != nil {
		t.write(out.Write)
	}
	if out.Stable != nil {
		t.settled(out.Stable)
	}
	if out.Lacks != nil {
		if t.lacks == nil {
			y.after(time.Millisecond, t.fetch)
		}
		t.lacks = out.Lacks
	}
}

// write carries out a commit of the log, which takes as long as the disk needs.
func (t *term) write(w *host.Write) {
	records := w.Records(&t.writer, t.log.Extent().Next)
	commit := t.world.plan.commit
	t.world.after(span(t.world.rng, commit/2, commit), func() {
		if t.ended {
			return // the process did not live to see it
		}
		var err error
		if len(records) > 0 {
			err = t.log.Commit(records)
		}
		if err == nil && w.Drop > 0 {
			err = t.log.Drop(w.Drop)
		}
		t.do(func(now clock.Instant) { t.host.Written(now, t.log.Extent(), err) })
	})
}

// deliver lets the application of a machine have an ordinal.
func (t *term) deliver(e *effect.Delivery) {
	s, y := t.site, t.world
	was := s.app
	switch {
	case e.Jump != nil:
		c := s.state(e.Ordinal)
		if c == nil {
			y.fail("%s goes on after ordinal %d, whose state is not on its disk", t, e.Ordinal)
			return
		}
		s.app = lifeState{ordinal: e.Ordinal, chain: c.chain}
		if !s.liar() {
			y.court.jumped(t, &was)
		}
	case !e.Quiet:
		if e.Ordinal != s.app.ordinal+1 && !s.liar() {
			y.fail("%s executes ordinal %d after ordinal %d", t, e.Ordinal, s.app.ordinal)
			return
		}
		b := binary.LittleEndian.AppendUint64(s.app.chain[:], e.Ordinal)
		for i := range e.Updates {
			u := &e.Updates[i]
			b = append(binary.LittleEndian.AppendUint64(append(b, u.Client[:]...), u.Seq), u.Payload...)
		}
		s.app = lifeState{ordinal: e.Ordinal, chain: sha256.Sum256(b)}
		if !s.liar() {
			y.court.executes(t, e)
		}
	}
	if !e.Quiet && y.report.Violation == nil {
		y.readers.executed(t, e, &was)
	}
	if e.State != nil {
		t.make(e.State)
	}
}

// make makes a checkpoint, which takes as long as the application and the disk need.
func (t *term) make(state *effect.State) {
	y := t.world
	c := &lifeState{ordinal: state.Ordinal, state: state.Append(nil), chain: t.site.app.chain}
	c.digest = sha256.Sum256(append(slices.Clone(c.state), c.chain[:]...))
	y.after(span(y.rng, y.plan.snapshot/4, y.plan.snapshot), func() {
		if t.ended {
			return
		}
		if y.storm() && !t.site.liar() && y.rng.IntN(8) == 0 {
			t.do(func(now clock.Instant) { t.host.CheckpointFailed(now, c.ordinal) })
			return
		}
		t.site.keep(c)
		t.do(func(now clock.Instant) { t.host.CheckpointWritten(now, c.ordinal, c.digest) })
	})
}
