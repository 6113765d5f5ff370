package sim

import (
	"crypto/ed25519"
	"math/rand/v2"
	"time"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/crypto/sign"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/engine/jobs"
	"github.com/primebft/prime/internal/engine/wal"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/invariant"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/attack"
)

// A driver is to a simulated replica what package node is to a real one: it builds the host with the production
// constructor, and carries out what the host asks for. Every kind of simulation uses it. The kinds differ only in their
// scenario: when things happen, how messages travel, and what is checked.

// scenario is one replica's view of the simulation that it runs in.
type scenario interface {
	scheduler
	checker
	// send transmits messages. signed has the envelope of each.
	send(sends []effect.Send, signed []*wire.Envelope)
	// source returns a peer's copy of a checkpoint. If there is none, retry says whether to ask again.
	source(lacks *effect.Stable) (c *stored, retry bool)
}

// scheduler decides when the work of a replica ends, and injects faults into it.
type scheduler interface {
	// now is the simulation's time.
	now() clock.Instant
	// calendar is what the calendar clock of the replica's machine shows, in Unix nanoseconds.
	calendar() int64
	// step passes an input to driver.apply and then calls driver.arm, if and when the replica can take the input.
	step(input func(now clock.Instant))
	// schedule calls done when the task ends.
	schedule(t task, done func())
	// committed handles the outcome of a WAL commit. input reports that outcome to the host.
	committed(w *host.Write, err error, input func(now clock.Instant))
	// completes reports whether a checkpoint reaches the disk.
	completes(c *stored) bool
}

// checker sees everything that a replica does.
type checker interface {
	// observe sees an output before it is carried out, and returns false if the replica stops instead.
	observe(out *host.Output) bool
	// replayed sees a step of the WAL before its ordinals are delivered. e is nil for a snapshot of the protocol state.
	replayed(e *wal.Entry, out *effect.Output) error
	// delivered sees an ordinal after the delivery logic has processed it.
	delivered(d *effect.Delivery)
	// fail reports a violation.
	fail(format string, args ...any)
}

// task is work of a replica that takes time.
type task struct {
	kind  eventKind     // wake, complete, synced, checkpointed, fetched, requested or applied
	at    clock.Instant // wake: when the timer fires
	done  *effect.Done  // complete: the result of the job
	retry bool          // fetched: an earlier attempt has failed
}

// driver is one replica process in one epoch. A restart or the next epoch gets a new driver.
type driver struct {
	env      scenario
	setup    *setup
	id       group.ID
	settings host.Local
	host     *host.Host // nil before start
	signer   *sign.Signer
	worker   *jobs.Worker

	crystal crystal       // the machine's clock
	offset  clock.Instant // by which the replica's clock is behind that: it pauses while the replica is down
	armed   clock.Instant // the earliest timer that is scheduled; Never if none is

	ended     bool
	byzantine bool

	walState
	transfers
	app *application
}

// newDriver returns a replica that has no host yet; see start and open.
func newDriver(env scenario, s *setup, key ed25519.PrivateKey, settings host.Local,
	store *checkpointStore) (*driver, error) {
	r := &driver{env: env, setup: s, id: settings.Self, settings: settings, armed: clock.Never}
	r.store, r.last = store, clock.Never
	var err error
	if r.signer, err = sign.NewSigner(s.keyring, s.scheme, r.id, key); err != nil {
		return nil, err
	}
	r.worker, err = jobs.New(r.id, s.group, s.wire, s.verifier.Verify)
	return r, err
}

// start builds the host. Unless open calls it, the replica is ephemeral.
func (r *driver) start() (err error) {
	r.settings.Wall = r.wall()
	r.host, err = r.setup.shared.NewHost(r.settings)
	return err
}

// newCore returns a second core of this replica, in the state in which the host's began.
func (r *driver) newCore() core.Machine {
	c, err := r.setup.shared.NewCore(r.settings)
	invariant.Assert(err == nil, "the second core of %s cannot be built: %v", r.id, err)
	return c
}

// local is the instant that the replica's own clock shows.
func (r *driver) local() clock.Instant { return r.crystal.local(r.env.now()) - r.offset }

// wall is the calendar time at instant 0 of that clock.
func (r *driver) wall() int64 { return r.env.calendar() - int64(r.local()) }

// header is that of the replica's messages.
func (r *driver) header() wire.Header { return r.setup.shared.Header(r.id) }

// later calls done when a task ends, unless the process has ended by then.
func (r *driver) later(t task, done func()) {
	r.env.schedule(t, func() {
		if !r.ended {
			done()
		}
	})
}

// give steps the core with an input that no peer has sent.
func (r *driver) give(in core.Input) { r.env.step(func(now clock.Instant) { r.host.Step(now, in) }) }

// apply gives the host an input and carries out what follows.
func (r *driver) apply(input func(now clock.Instant)) {
	input(r.local())
	out := *r.host.Flush(r.local())
	if out.ImageFailed != nil {
		r.env.fail("no image of %s can be taken: %v", r.id, out.ImageFailed)
		return
	}
	if !r.env.observe(&out) {
		return
	}
	r.deliver(out.Deliver)
	r.env.send(out.Sends, r.sign(out.Sends))
	for i := range out.Jobs {
		done := r.worker.Do(out.Jobs[i])
		r.later(task{kind: complete, done: &done}, func() { r.give(core.Input{Done: &done}) })
	}
	if image := out.Encode; image != nil {
		r.host.Encoded(image, image.Parts(r.setup.partBytes))
	}
	if out.Write != nil {
		r.write(out.Write)
	}
	r.settle(out.Stable)
	r.lack(out.Lacks)
}

// sign returns the envelope of each message. New messages are signed as one batch.
func (r *driver) sign(sends []effect.Send) []*wire.Envelope {
	all := make([]*wire.Envelope, len(sends))
	var batch []*wire.Envelope
	for i := range sends {
		if all[i] = sends[i].Signed; sends[i].Msg != nil {
			all[i] = r.envelope(sends[i].Msg)
			batch = append(batch, all[i])
		}
	}
	if len(batch) > 0 {
		r.signer.Sign(batch)
	}
	return all
}

// envelope returns a message of this replica, not yet signed.
func (r *driver) envelope(m wire.Message) *wire.Envelope {
	return wire.NewEnvelope(r.header(), r.signer.Complete(m))
}

// arm schedules the timer that the host wants, unless an earlier one is pending.
func (r *driver) arm() {
	due := r.host.Deadline()
	if due == clock.Never || r.ended {
		return
	}
	if at := max(r.crystal.world(due+r.offset), r.env.now()); at < r.armed {
		r.armed = at
		r.later(task{kind: wake, at: at}, func() { r.wake() })
	}
}

// wake handles a timer, and reports whether anything was due.
func (r *driver) wake() bool {
	if r.env.now() >= r.armed { // later than armed if the machine was paused
		r.armed = clock.Never
	}
	if r.host.Deadline() > r.local() {
		r.arm()
		return false
	}
	r.env.step(r.host.Wake)
	return true
}

// end stops the process. Its tasks in flight never complete.
func (r *driver) end() { r.ended, r.writing, r.lacks = true, nil, nil }

// adversary controls a Byzantine replica.
type adversary struct {
	attacks []string
	pause   time.Duration // between the attacker's own actions
	rng     *rand.Rand
	allies  group.Set              // the other Byzantine replicas, whose keys it has
	ally    func(group.ID) *driver // returns one of those; nil if there are none
	signed  func(*wire.Envelope)   // sees what the attacker signs outside the host; may be nil
}

// corrupt wraps the core in attacks.
func (r *driver) corrupt(a adversary) {
	r.byzantine = true
	cfg := r.setup.shared.CoreConfig(r.settings)
	seat := &attack.Host{Self: r.id, Group: cfg.Group, Incarnations: cfg.Incarnations, Limits: cfg.Limits, Pause: a.pause,
		Rand: a.rng, Allies: a.allies.With(r.id), Twin: r.newCore}
	seat.SignAs = func(id group.ID, m wire.Message) *wire.Envelope {
		as := r
		if id != r.id && a.ally != nil {
			as = a.ally(id)
		}
		env := as.sign([]effect.Send{{Msg: m}})[0]
		if a.signed != nil {
			a.signed(env)
		}
		return env
	}
	seat.Sign = func(m wire.Message) *wire.Envelope { return seat.SignAs(r.id, m) }
	for _, name := range a.attacks {
		if b, ok := attack.Named(name); ok {
			r.host.Wrap(func(m core.Machine) core.Machine { return b.Wrap(seat, m) })
		}
	}
}
