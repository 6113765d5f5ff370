package delivery

import (
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/recovery"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/state/transfer"
)

// Package recovery decides whether the application needs a checkpoint, and which one. This file connects that machine
// to the backlog, under the lock of Records, so that the two always change together.

// LoadRecovery makes the stream use a stored machine. It must precede all events.
func (r *Records) LoadRecovery(f *recovery.File, m recovery.Machine) { r.file, r.recovery = f, m }

// RecoveryLoaded reports whether LoadRecovery was called.
func (r *Records) RecoveryLoaded() bool { return r.file != nil }

// Recovery returns a copy of the machine.
func (r *Records) Recovery() *recovery.Machine {
	r.mu.Lock()
	defer r.mu.Unlock()
	return new(r.recovery)
}

// Step gives the machine an event, and returns its states before and after. It does not wait for the disk.
func (r *Records) Step(e recovery.Event) (from, to recovery.State) {
	r.mu.Lock()
	defer r.mu.Unlock()
	from = r.recovery.State()
	r.recovery.Step(e)
	r.wakeAll()
	return from, r.recovery.State()
}

// SaveRecovery makes all events so far durable. It may wait for the disk.
func (r *Records) SaveRecovery() error {
	return r.file.Save(func() recovery.Machine { return *r.Recovery() })
}

// Arrived hands over a checkpoint that was fetched after Checkpoints.Fetch.
func (r *Records) Arrived(c *Checkpoint) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.backlog.arrived = c
	r.wakeAll()
}

// lose gives the application no more records before a checkpoint. The caller holds the lock.
func (r *Records) lose() {
	b := &r.backlog
	r.recovery.Step(recovery.Event{Kind: recovery.Lost})
	switch given := max(b.taken, b.given); b.state {
	case Following:
		b.missed += b.open + r.between(given, r.last)
	case Behind:
		b.missed += b.open + r.between(given, b.until)
	default:
		return
	}
	b.state, b.until, b.given, b.bytes, b.out, b.open = Behind, b.taken, b.taken, 0, 0, 0
}

// abandon is lose, unless the application is about to install a checkpoint anyway.
func (r *Records) abandon() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.backlog.next == nil {
		r.lose()
	}
}

// install makes a checkpoint the application's next turn. The caller holds the lock.
func (r *Records) install(c *Checkpoint) {
	b := &r.backlog
	r.recovery.Step(recovery.Event{Kind: recovery.Installing, Ordinal: c.Due.State.Ordinal})
	b.state, b.until, b.next = Following, 0, c.jump()
	b.next.replaces = r.recovery.State() == recovery.Replacing
}

// from lets the application have what comes after an ordinal, if that is held and not too much. The caller holds the lock, and says in
// which state that leaves the application.
func (r *Records) from(ordinal uint64) bool {
	b := &r.backlog
	if ordinal > r.last || ordinal+1 < r.oldest() {
		return false
	}
	bytes := 0
	for o := ordinal + 1; o <= r.last; o++ {
		bytes += r.entries[r.head+int(o-r.oldest())].bytes
	}
	if bytes > r.limit {
		return false
	}
	if b.state == Waiting {
		b.missed += r.between(max(b.taken, b.until), ordinal)
	} else {
		b.missed -= r.between(max(ordinal, b.until), r.last) // what it was given before it started again was not missed
	}
	b.taken, b.given, b.bytes, b.out, b.open = ordinal, ordinal, bytes, 0, 0
	return true
}

// resume lets an application that was too far behind go on with what it has not been given, as if nothing had been; false if that is
// not held, or the application was not behind. Like all of what follows it is called by the application's goroutine, when there is nothing
// else for it.
func (r *Records) resume() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	b := &r.backlog
	if b.state != Behind || b.taken < b.until || r.recovery.State().Awaits() || !r.from(b.until) {
		return false
	}
	b.state, b.until = Following, 0
	return true
}

// rejoin lets an application that was too far behind go on after the last ordinal, although it misses what is before: it follows that
// as any other jump. false if that is not because it was behind.
func (r *Records) rejoin() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	b := &r.backlog
	if b.state != Behind || r.recovery.State().Awaits() || !r.from(r.last) {
		return false
	}
	b.state, b.until, b.next = Following, 0, &jump{at: app.Position{Ordinal: r.last, Index: r.tail}}
	r.evict()
	return true
}

// expect lets an application that does not follow wait for the state as of an ordinal, and keeps what is after that
// for it; false if it has that state, or if what is after it is not held any more.
func (r *Records) expect(ordinal uint64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	b := &r.backlog
	useful := false
	switch b.state {
	case Behind:
		useful = b.taken >= b.until && (ordinal > b.until || r.recovery.State().Unusable())
	case Waiting:
		useful = ordinal >= b.taken
	}
	if !useful || !r.from(ordinal) {
		return false
	}
	b.state = Waiting
	r.evict()
	return true
}

// follow gives an application that waits for the state of a checkpoint that state; false if it does not any more.
func (r *Records) follow(c *Checkpoint) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	b := &r.backlog
	if b.state != Waiting || b.taken != c.Due.State.Ordinal {
		return false
	}
	r.install(c)
	return true
}

// recovering reports whether the application can get nothing but a checkpoint.
func (r *Records) recovering() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	b := &r.backlog
	return r.recovery.State().Awaits() && (b.state == Waiting || b.state == Behind && b.taken >= b.until)
}

// tooSlow makes an application that is still behind await a checkpoint.
func (r *Records) tooSlow() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.backlog.state == Behind {
		r.recovery.Step(recovery.Event{Kind: recovery.TooSlow})
	}
}

// handleGap is the step of an application that has no next turn, because it was too slow or lacks its state, or
// because the stream is closed.
func (d *Deliverer) handleGap() Step {
	records := d.o.Records
	if records.recovering() {
		return Advanced
	}
	if d.sayBehind(); records.resume() {
		return Advanced
	}
	switch b, way := records.app(), d.way(); {
	case b.next != nil: // the stream has installed a checkpoint since the poll
	case b.state == Following || b.state == Failed || way == app.NoWay:
		return Finished
	case way == app.OwnWay:
		records.rejoin() // fails only if the stream has installed a checkpoint meanwhile
	default:
		records.tooSlow()
	}
	return Advanced
}

// awaitCheckpoint is one step of a recovery. If the checkpoint takes so long to arrive that too many records would have
// to be kept for the application meanwhile, it requests a newer one.
func (d *Deliverer) awaitCheckpoint() Step {
	records := d.o.Records
	records.mu.Lock()
	b, m := records.backlog, records.recovery
	d.change = records.change()
	records.mu.Unlock()
	if d.requested == nil {
		if d.requested = new(transfer.Target); m.State().Unusable() && d.goal.Load() == nil {
			d.o.Log.Warn("the application has no state, or its state must be replaced; this replica refuses clients " +
				"until the application has restored a checkpoint")
		}
	}
	newest, known := m.Awaited()
	if goal := d.goal.Load(); goal != nil && goal.Ordinal > newest.Ordinal { // an older one would undo the replay
		newest, known = *goal, true
	}
	if goal := d.goal.Load(); goal != nil && b.arrived != nil && b.arrived.Due.State.Ordinal < goal.Ordinal {
		b.arrived = nil
	}
	switch {
	case b.state == Following: // the replica itself has installed a checkpoint, which has the application's state too
	case b.arrived != nil && records.expect(b.arrived.Due.State.Ordinal):
		d.o.Checkpoints.Lend(b.arrived)
		records.follow(b.arrived)
	case !known || b.state != Waiting && !records.expect(newest.Ordinal):
		return Idle
	case newest.Ordinal == 0: // there is no checkpoint yet, so the application gets all records
		if !records.follow(&Checkpoint{Due: &Due{State: &effect.State{}}}) {
			return Idle
		}
	case newest != *d.requested:
		*d.requested = newest
		d.o.Checkpoints.Fetch(newest)
		return Advanced
	default:
		return Idle
	}
	d.withdrawRequest()
	return Advanced
}

// withdrawRequest ends the wait for a checkpoint, if there is one.
func (d *Deliverer) withdrawRequest() {
	if d.requested != nil {
		d.requested = nil
		d.o.Checkpoints.Fetch(transfer.Target{})
		d.o.Records.Arrived(nil)
	}
}

// readable reports whether the machine lets clients see the application's state. The caller holds the lock.
func (r *Records) readable() bool { return !r.recovery.Withholds() && !r.recovery.State().Unusable() }
