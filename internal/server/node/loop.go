package node

import (
	"fmt"
	"sync/atomic"
	"time"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/catchup"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/engine/rules"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/server/monitor"
)

const (
	// burst is how many BOUNDED and RECON messages are handled before TIMELY ones are looked for again.
	burst = 32
	// egressLimit is how many messages may wait for their signature before the loop takes no more of peers' messages
	// and clients' updates. Own signed copies and time are always taken, so the loop itself always makes progress.
	egressLimit = 4096
)

// inbox is what the loop takes peers' messages from: package sign's Pool.
type inbox interface {
	// TakeFrom appends up to max messages of a class, all of them verified, to dst, and who brought each to by.
	TakeFrom(dst []*wire.Envelope, by []group.ID, class wire.Class, max int) ([]*wire.Envelope, []group.ID)
	// Ready has a token when there may be something to take.
	Ready() <-chan struct{}
	// SetNeeds says which messages the core still has a use for.
	SetNeeds(wire.Needs)
}

// loop is the one goroutine that owns the host, and with it the protocol core. Its fields belong to that goroutine, but
// for those that say otherwise.
type loop struct {
	host  *host.Host
	clock *clock.Real
	self  group.ID

	inbox   inbox
	back    *mailbox[ownCopy]             // own signed copies
	done    *mailbox[effect.Done]         // jobs of the core that have been done
	submits *mailbox[wire.Update]         // of own clients
	events  *mailbox[func(clock.Instant)] // things that have happened, for the host: about transfers and checkpoints
	outlet  *outlet
	journal *journal // nil: nothing is remembered
	writing bool     // the journal has something to write
	live    bool     // what was remembered has been restored
	marks   bool     // … and the core has the state with which its epoch began
	// past is what was remembered before this start; nil if nothing was.
	past     *past
	vouch    Vouch                           // nil: it is known that the replica remembers everything
	wrap     func(core.Machine) core.Machine // of the core, once it is what it was before; nil: nothing more
	broke    func(error)                     // the log cannot be used: called once
	watchers []func(clock.Instant)           // called once a second
	woken    func(clock.Instant)             // called after each wait, in which the machine may have slept
	begin    func(clock.Instant) bool        // called before the first input; false: what the core needs is not here
	seek     func()                          // called then: it has that brought, and does not wait
	ends     func(*host.Output)              // sees everything that concerns the end of the epoch, before anything leaves
	tickAt   clock.Instant                   // when next

	certified func(wire.PreorderID, wire.Digest) // see sign.Verifier.Certified

	now     clock.Instant
	timer   *time.Timer
	armed   clock.Instant // what timer is set to
	current core.Input    // the one being handled, for the dump of a crash
	held    bool          // whoever follows the loop is behind, so it takes nothing new
	updates []wire.Update // spare memory
	copies  []ownCopy
	envs    []*wire.Envelope
	by      []group.ID // who brought envs
	results []effect.Done
	told    []func(clock.Instant)
	ended   []written
	before  catchup.Counters // what was caught up before this start, which was given again

	// Shared with other goroutines.
	poke      chan struct{}                  // something that the loop may be waiting for has happened
	ask       chan chan<- standing           // somebody wants to know where the core is
	aside     chan func()                    // what somebody wants to be done although the replica takes part in nothing
	drain     chan chan<- struct{}           // somebody wants to know when own clients' updates are done
	watchful  atomic.Bool                    // pokes are of use
	started   atomic.Pointer[Start]          // how it went through its log; nil until then
	certain   func() bool                    // called before it signs anything: it remembers everything; false: it cannot
	since     atomic.Pointer[host.Certainty] // where it was when it knew that; nil: it never doubted
	restoring atomic.Bool                    // what was remembered is being given to the core again
	asking    atomic.Bool                    // it waits for its check for lost state
	check     membership.Check               // that check
	// startedAt is what the core had executed when it came to take own clients' updates: the greatest ordinal until then.
	startedAt atomic.Uint64
	mark      atomic.Uint64 // one more than the replica's mark; 0: it gives none
	pending   atomic.Int64  // bytes of own clients' updates inside the core

	waiting atomic.Int64 // number of own clients' updates inside the core that are not introduced
	window  atomic.Int64 // see core.Replica.Window; 0 if the core has no flow control

	drains   []chan<- struct{}
	answered func(executed uint64) bool // what is up to that ordinal of this replica's updates has been answered
}

// standing is where the core is.
type standing struct {
	core.Status
	at host.Position
}

// status is where the core is.
func (l *loop) status() standing {
	s := l.host.Core().Status()
	s.CatchUp = s.CatchUp.Since(l.before)
	return standing{s, l.host.Position(&s)}
}

// nudge wakes the loop if it waits for something that is not an input.
func (l *loop) nudge() {
	if l.watchful.Load() {
		wake(l.poke)
	}
}

// run is the loop: everything that is there, most urgent first, then wait.
func (l *loop) run(stop <-chan struct{}) {
	l.now, l.armed = l.clock.Now(), clock.Never
	l.timer = time.NewTimer(time.Hour)
	defer l.timer.Stop()
	defer l.lastWrite()
	defer l.mark.Store(0)
	if !l.restored(stop) || l.past == nil && !l.vouched(stop) {
		return
	}
	l.live = true
	if l.wrap != nil {
		l.host.Wrap(l.wrap)
	}
	l.now = l.clock.Now()
	if !l.begin(l.now) && !l.await(stop) {
		return
	}
	executed, _, _ := l.host.Core().Progress()
	l.startedAt.Store(executed)
	l.marks = true
	l.flush()
	for {
		for l.round() {
			select {
			case <-stop:
				return
			case c := <-l.ask:
				c <- l.status()
			case c := <-l.drain:
				l.drains = append(l.drains, c)
			default:
			}
			l.answerDrains()
		}
		l.watchful.Store(l.held || len(l.drains) > 0)
		l.answerDrains() // and again when somebody nudges
		if l.held && !l.congested() {
			continue
		}
		if !l.wait(stop) {
			return
		}
	}
}

// congested reports whether whoever follows the loop is so far behind that it should take nothing new.
func (l *loop) congested() bool { return l.host.Congested() || l.outlet.congested(l.host.Held()) }

// round handles what was written, own copies, TIMELY messages, a burst of others, and own clients' updates; false if
// there was nothing. What follows from all of it leaves together, so that one signature covers it; a burst is short, so
// nothing urgent waits for long.
func (l *loop) round() bool {
	busy := l.wrote()
	busy = l.own() || busy
	busy = l.finish() || busy
	busy = l.tell() || busy
	if l.held = l.congested(); !l.held {
		busy = l.messages(wire.Timely, monitor.InputTimely) || busy
		busy = l.messages(wire.Bounded, monitor.InputBounded) || busy
		busy = l.messages(wire.Recon, monitor.InputRecon) || busy
		busy = l.submit() || busy
	}
	if now := l.clock.Now(); l.host.Deadline() <= now {
		l.current = core.Tick
		l.host.Wake(l.now)
		l.did(monitor.InputTick)
		busy = true
	} else if now >= l.tickAt {
		l.tick(now)
		busy = true
	}
	if busy {
		l.flush()
	}
	return busy
}

// tick does what is done once a second.
func (l *loop) tick(now clock.Instant) {
	l.tickAt = now.Add(time.Second)
	for _, watch := range l.watchers {
		watch(now)
	}
}

// wrote tells the host what the journal has done.
func (l *loop) wrote() bool {
	if l.journal == nil {
		return false
	}
	l.ended, _ = l.journal.written.take(l.ended)
	for _, w := range l.ended {
		l.writing = false
		l.host.Written(l.now, w.extent, w.err)
	}
	return len(l.ended) > 0
}

// own handles this replica's own signed messages.
func (l *loop) own() bool {
	l.copies, _ = l.back.take(l.copies)
	for i := range l.copies {
		l.current = core.Input{Message: l.copies[i].env}
		l.host.Own(l.now, l.copies[i].env, l.copies[i].of)
		l.did(monitor.InputOwn)
	}
	return len(l.copies) > 0
}

// finish hands results of jobs to the core.
func (l *loop) finish() bool {
	l.results, _ = l.done.take(l.results)
	for i := range l.results {
		l.step(core.Input{Done: &l.results[i]}, monitor.InputDone)
	}
	return len(l.results) > 0
}

// tell hands what concerns transfers and checkpoints to the host.
func (l *loop) tell() bool {
	l.told, _ = l.events.take(l.told)
	for i := range l.told {
		l.current = core.Input{}
		l.told[i](l.now)
		l.did(monitor.InputEvent)
	}
	return len(l.told) > 0
}

// messages handles what peers have sent in a class.
func (l *loop) messages(class wire.Class, kind monitor.Input) bool {
	l.envs, l.by = l.inbox.TakeFrom(l.envs[:0], l.by[:0], class, burst)
	l.outlet.monitor.Heard(l.envs, l.by)
	for i, env := range l.envs {
		l.envs[i], l.current = nil, core.Input{Message: env}
		if !l.host.Hear(l.now, env, l.by[i]) {
			l.outlet.monitor.Dropped(l.by[i], reasonShare)
			continue
		}
		l.did(kind)
	}
	return len(l.envs) > 0
}

// submit hands own clients' updates to the core.
func (l *loop) submit() bool {
	l.updates, _ = l.submits.take(l.updates)
	if len(l.updates) > 0 {
		l.step(core.Input{Submit: l.updates}, monitor.InputSubmit)
	}
	return len(l.updates) > 0
}

// step gives the core an input that no peer has brought.
func (l *loop) step(in core.Input, kind monitor.Input) {
	l.current = in
	l.host.Step(l.now, in)
	l.did(kind)
}

// did counts an input that has been handled, and how long that took.
func (l *loop) did(kind monitor.Input) {
	after := l.clock.Now()
	l.outlet.monitor.Step(kind, after.Sub(l.now))
	l.now = after
}

// flush lets what follows from the last inputs happen.
func (l *loop) flush() {
	out := l.host.Flush(l.now)
	l.publishMark()
	l.ends(out)
	if out.Write != nil {
		l.writing = true
		l.journal.writes <- out.Write // there is room for it: there is one at a time
	}
	if image := out.Encode; image != nil {
		go func() {
			parts := image.Parts(host.PartBytes)
			l.events.put(1, func(clock.Instant) { l.host.Encoded(image, parts) })
		}()
	}
	if out.Failed != nil {
		l.broke(out.Failed)
	}
	// First, or the answer to a request for dropped messages could meet the old window.
	l.inbox.SetNeeds(rules.Needs(l.host.Core()))
	l.outlet.flush(l.now, out)
	for i := range out.Certified {
		l.certified(out.Certified[i].ID, out.Certified[i].Digest)
	}
	updates, bytes := l.host.Core().Pending()
	l.waiting.Store(int64(updates))
	l.pending.Store(int64(bytes))
	if c, ok := l.host.Core().(*core.Replica); ok {
		l.window.Store(int64(c.Window()))
	}
}

// lastWrite has everything written that the core was given, and ends the journal.
func (l *loop) lastWrite() {
	if l.journal == nil {
		return
	}
	defer close(l.journal.writes)
	if !l.live {
		return
	}
	for range 2 { // what is under way, and the rest
		if l.writing {
			<-l.journal.written.ready
			l.wrote()
		}
		if rest := l.host.Rest(); rest != nil {
			l.writing = true
			l.journal.writes <- rest
		}
	}
}

// wait returns when there may be something to do; false at the end.
func (l *loop) wait(stop <-chan struct{}) bool {
	if next := min(l.host.Deadline(), l.tickAt); next != l.armed {
		l.armed = next
		l.timer.Reset(max(0, next.Sub(l.clock.Now())))
	}
	var written <-chan struct{} // nil: never
	if l.journal != nil {
		written = l.journal.written.ready
	}
	select {
	case <-written:
	case <-l.back.ready:
	case <-l.inbox.Ready():
	case <-l.done.ready:
	case <-l.submits.ready:
	case <-l.events.ready:
	case <-l.timer.C:
		l.armed = clock.Never
	case <-l.poke:
	case c := <-l.ask:
		c <- l.status()
	case c := <-l.drain:
		l.drains = append(l.drains, c)
	case <-stop:
		return false
	}
	l.now = l.clock.Now()
	l.woken(l.now)
	return true
}

// answerDrains tells whoever waits for it that this replica's own clients' updates have all been executed and
// delivered.
func (l *loop) answerDrains() {
	if len(l.drains) == 0 {
		return
	}
	// In the order in which an update passes them, so that none is overlooked while it moves on.
	waiting, _ := l.submits.load()
	unsent := l.outlet.egress.load() + l.host.Held()
	copies, _ := l.back.load()
	s := l.status()
	lane := s.Lanes[l.self.Index()]
	if waiting > 0 || s.Pending > 0 || unsent > 0 || copies > 0 || lane.Executed < lane.Held || !l.answered(s.Executed) {
		return
	}
	for _, c := range l.drains {
		close(c)
	}
	l.drains = nil
}

// lastInput describes the input that the machine was given last, for the dump of a crash.
func (l *loop) lastInput() string {
	switch in := l.current; {
	case in.Message != nil:
		return fmt.Sprintf("message kind=%d from %s digest=%s", in.Message.Kind, in.Message.Sender, in.Message.Digest)
	case len(in.Submit) > 0:
		return fmt.Sprintf("%d updates from this replica's clients", len(in.Submit))
	case in.Done != nil:
		return fmt.Sprintf("a job done for request %d of %s", in.Done.ID.Seq, in.Done.ID.Origin)
	}
	return "tick"
}
