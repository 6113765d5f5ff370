package world

import (
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/engine/wal"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/driver"
	"github.com/primebft/prime/internal/sim/kernel"
	"github.com/primebft/prime/storage"
)

// A node is the scenario of its driver: the simulation sets all durations, and its checkers see every step.

func (n *node) Now() clock.Instant { return n.world.now }

func (n *node) Calendar() int64 {
	return kernel.Calendar + int64(n.plan.skew) + int64(n.plan.Local(n.world.now)-n.plan.Start)
}

func (n *node) Fail(format string, args ...any) { n.world.fail(format, args...) }

func (n *node) Schedule(t driver.Task, done func()) {
	w := n.world
	e := kernel.Event{At: w.now, Kind: t.Kind, Node: n.ID, Life: len(n.ends), Done: t.Done, Do: done}
	switch rng := w.checkpoints.rng; t.Kind {
	case kernel.Wake:
		e.At = t.At
	case kernel.Complete:
		e.At = w.work(n, t.Done)
	case kernel.Synced:
		if w.storm {
			e.At = e.At.Add(kernel.Span(n.disk.rng, 0, w.plan.disks[n.ID.Index()].write))
		}
	case kernel.Checkpointed, kernel.Applied:
		if e.At = e.At.Add(kernel.Span(rng, 0, time.Millisecond)); w.storm {
			e.At = e.At.Add(kernel.Span(rng, 0, kernel.Choose(rng, 0, 20*time.Millisecond, 300*time.Millisecond)))
		}
		if t.Kind == kernel.Applied {
			e.At = max(e.At, n.plan.appliesFrom)
		}
	case kernel.Fetched:
		e.At = e.At.Add(2*w.plan.net.LatencyMax + kernel.Span(rng, 0,
			kernel.Choose(rng, time.Millisecond, 100*time.Millisecond)))
	}
	w.queue.Push(e)
}

// hear gives a node a message that a peer brings, or its own signed copy of what it wanted to say.
func (w *world) hear(n *node, e *kernel.Event) {
	if n.correct() {
		w.ledger.heard(n.ID, e.Env)
	}
	n.Step(func(now clock.Instant) {
		switch {
		case e.From == n.ID:
			n.Host.Own(now, e.Env, e.Said)
		case w.machine == nil && (w.plan.threshold || w.options.Seed%4 == 0): // the filter cannot follow a test's core
			n.Hear(now, e.Env, e.From)
		default: // a real filter lags behind the core, which must therefore not depend on it
			n.Host.Hear(now, e.Env, e.From)
		}
	})
}

func (n *node) Step(input func(clock.Instant)) {
	w := n.world
	if w.reached(n, true) {
		return
	}
	w.events++
	w.stepping = n.ID
	n.Apply(input)
	w.stepping = 0
	if n.Ended {
		return
	}
	if n.steps++; n.steps%w.scrutiny == 0 && n.live() {
		w.grown(n)
	}
	if !w.reached(n, false) {
		n.Arm()
	}
}

func (n *node) Observe(out *host.Output) bool {
	w := n.world
	if n.disk != nil {
		w.remember(n, out)
	}
	if n.correct() {
		w.observe(n, &out.Output)
		if out.Lacks != nil {
			w.proven(n, out.Lacks, w.plan.group.OneCorrect())
		}
		if len(out.Dissent) > 0 {
			w.fail("%s disputes checkpoint %d, although all correct replicas agree", n.ID, out.Dissent[0].Ordinal)
		}
	}
	return w.violation == nil
}

func (n *node) Send(sends []effect.Send, signed []*wire.Envelope) {
	w := n.world
	if w.calm.stage == resting {
		w.calm.sends[n.ID.Index()] += len(sends)
	}
	w.nap(n, sends)
	departs := w.signed(n, sends, signed)
	for i := range sends {
		if s := &sends[i]; s.Msg == nil {
			w.transmit(n, s, signed[i], w.now)
		} else {
			w.transmit(n, s, signed[i], departs)
			w.ambush(n, s.Msg.Kind(), departs)
		}
	}
}

// Delivered compares the stream of a correct replica with the history.
func (n *node) Delivered(d *effect.Delivery) {
	w, at := n.world, n.App.Records.Position()
	if !n.correct() || w.violation != nil || at.Ordinal != d.Ordinal { // a replay may skip ordinals before a checkpoint
		return
	}
	if at.Digest != w.history.ordinals[d.Ordinal-1].chain {
		w.fail("the stream of %s up to ordinal %d does not match the agreed history", n.ID, d.Ordinal)
	}
	w.results(n)
}

// results checks what the application of a correct replica has answered since the last call.
func (w *world) results(n *node) {
	w.failedApps = w.failedApps || n.App.Failed
	for upTo := n.App.Applier.Standing().Ordinal; n.answered < upTo; n.answered++ {
		w.history.applied(n.ID, &w.history.ordinals[n.answered], n.App.Replies)
	}
}

// owed is what a step of a durable replica said and executed. The checkers hold it to that once it is durable.
type owed struct {
	kept bool          // the log has the step, because a start has something to learn from it
	at   clock.Instant // when the step ran
	mark uint64        // of the host's inputs
	hash uint64        // of what the step promised and executed
	out  effect.Output
}

// eye sees what each step of a durable replica's core gives, before the host holds some of it back.
type eye struct {
	core.Machine
	seen func(*effect.Output)
}

// Step implements core.Machine.
func (m eye) Step(now clock.Instant, in core.Input, out *effect.Output) {
	sends, deliver, events, evidence := len(out.Sends), len(out.Deliver), len(out.Events), len(out.Evidence)
	m.Machine.Step(now, in, out)
	step := effect.Output{Sends: out.Sends[sends:], Deliver: out.Deliver[deliver:], Events: out.Events[events:],
		Evidence: out.Evidence[evidence:]}
	m.seen(&step)
}

// core is what a node runs, without what watches it.
func (n *node) core() core.Machine {
	m := n.Host.Machine()
	if e, ok := m.(eye); ok {
		m = e.Machine
	}
	if h, ok := m.(*hesitant); ok {
		m = h.Machine
	}
	return m
}

// watch lets the world see every step of a durable replica.
func (w *world) watch(n *node) {
	d, facts := n.disk, n.Setup.Rules.Facts
	n.Host.Wrap(func(m core.Machine) core.Machine {
		return eye{m, func(out *effect.Output) {
			for _, e := range out.Deliver {
				if e.State != nil || e.Jump != nil {
					d.photographed[e.Ordinal] = d.steps + 1
				}
			}
			o := owed{at: w.now}
			if w.plan.diskFaults() { // otherwise nothing is replayed
				o.hash = said(n.Header(), out)
			}
			o.out.Events, o.out.Evidence, o.out.Sends = slices.Clone(out.Events), slices.Clone(out.Evidence), binding(out.Sends)
			if d.fresh = append(d.fresh, o); !facts {
				d.keep()
			}
		}}
	})
}

// keep notes that the log gets the last step.
func (d *disk) keep() {
	d.steps++
	d.fresh[len(d.fresh)-1].kept = true
}

// binding is the promises among what a step wants to send.
func binding(sends []effect.Send) (promises []effect.Send) {
	for _, s := range sends {
		if s.Msg != nil && wal.Binding(s.Msg.Kind()) {
			promises = append(promises, s)
		}
	}
	return promises
}

// remember keeps from the checkers what is not durable yet, and gives them what has become so.
func (w *world) remember(n *node, out *host.Output) {
	d := n.disk
	given, durable := n.Host.Marks()
	for _, o := range d.fresh {
		o.mark = given
		d.owed = append(d.owed, o)
	}
	d.fresh = d.fresh[:0]
	out.Events, out.Evidence = nil, nil
	shown := 0
	for ; shown < len(d.owed) && d.owed[shown].mark <= durable; shown++ {
		o := &d.owed[shown]
		if o.kept {
			d.done = append(d.done, o.hash)
		}
		w.shown = o.at
		w.commit(n, &o.out)
		w.shown = clock.Never
	}
	d.owed = slices.Delete(d.owed, 0, shown)
	for _, ordinal := range n.Host.Needed() {
		if d.images[ordinal] == nil {
			w.images++
			d.images[ordinal] = &photo{step: d.photographed[ordinal], accepted: maps.Clone(n.accepted)}
		}
	}
}

// commit holds a durable replica to what a step said, now that it cannot forget that. What it promised leaves later, or
// again.
func (w *world) commit(n *node, out *effect.Output) {
	w.reported(n, out)
	for i := range out.Sends {
		env := n.Envelope(out.Sends[i].Msg)
		w.vouch(n, env)
		n.disk.again[env.Digest]++
	}
}

func (n *node) Committed(what *host.Write, err error, input func(clock.Instant)) {
	switch w := n.world; {
	case errors.Is(err, storage.ErrFull):
		w.fallen(n) // rather than forget what it signs
	case err != nil && w.powerless(n, err):
	case err != nil:
		w.fail("%s cannot write its log: %v", n.ID, err)
	default:
		if what.Drop > 0 {
			w.note(w.now, "truncates its log", n.ID, 0, nil)
			w.drops++
		}
		n.Apply(input)
		n.Arm()
	}
}

// said hashes what a step said to the replica itself too, in any order, and executed. A log has nothing else of it.
func said(h wire.Header, out *effect.Output) uint64 {
	sum := uint64(0)
	for i := range out.Sends {
		if s := &out.Sends[i]; s.Msg != nil && s.To.Has(h.Sender) {
			env := wire.NewEnvelope(h, s.Msg)
			sum += kernel.Mix(env.Digest[:], nil)
		}
	}
	for i := range out.Deliver {
		d := &out.Deliver[i] // the host may have moved updates to Dropped
		sum = kernel.Scramble(sum ^ d.Ordinal<<8 ^ uint64(len(d.Updates)+len(d.Dropped)))
	}
	return sum
}
