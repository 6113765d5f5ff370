package delivery

import (
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/state/transfer"
)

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
	if b.state != Behind || b.taken < b.until || !r.from(b.until) {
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
	if b.state != Behind || !r.from(r.last) {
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
		useful = b.taken >= b.until && ordinal > b.until
	case Waiting:
		useful = ordinal >= b.taken
	case Lacking:
		useful = true
	}
	if !useful || !r.from(ordinal) {
		return false
	}
	if b.state != Waiting {
		b.state, b.back = Waiting, b.state
	}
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
	b.state, b.until, b.next = Following, 0, c.jump()
	return true
}

// state is how the application stands to the stream, and when that may have changed.
func (r *Records) state() (s State, change <-chan struct{}) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.backlog.state, r.change()
}

// comeBack is the step of an application that has no next turn because it was too slow or lacks its state, or because
// the stream is closed.
func (d *Deliverer) comeBack() Step {
	d.sayBehind()
	records := d.o.Records
	if records.resume() {
		return Advanced
	}
	switch b, way := records.app(), d.way(); {
	case b.next != nil: // the stream has installed a checkpoint since the poll
		return Advanced
	case b.state == Following || b.state == Failed:
		return Finished
	case b.state == Lacking:
		d.o.Log.Warn("the application has no state, or f+1 other replicas contradicted its state; this replica refuses " +
			"clients until the application has restored the newest checkpoint")
	case way == app.NoWay:
		return Finished
	case way == app.OwnWay:
		records.rejoin() // fails only if the stream has installed a checkpoint meanwhile
		return Advanced
	}
	d.beginRecovery()
	return Advanced
}

// askAgain is when a checkpoint that does not come is asked for again: the disk may have been full, or the replica itself may have
// fetched another one.
const askAgain = time.Second

// recovery is the wait of an application for the newest stable checkpoint.
type recovery struct {
	news  <-chan struct{} // see Checkpoints.Await
	asked transfer.Target // the checkpoint that is being fetched
	retry time.Duration   // when it is requested again
}

// beginRecovery begins the wait for a checkpoint of this epoch.
func (d *Deliverer) beginRecovery() {
	d.recovery = &recovery{news: d.o.Checkpoints.Await(true), retry: d.o.Clock.Now() + askAgain}
}

// recover is one step of a recovery. If the checkpoint takes so long to arrive that too many records would have to be
// kept for the application meanwhile, it requests a newer one.
func (d *Deliverer) recover() Step {
	r, records, checkpoints := d.recovery, d.o.Records, d.o.Checkpoints
	if now := d.o.Clock.Now(); now >= r.retry {
		r.asked, r.retry = transfer.Target{}, now+askAgain
	}
	var state State
	state, d.change = records.state()
	newest, here := checkpoints.Awaited()
	switch {
	case state == Following: // the replica itself has installed a checkpoint, which has the application's state too
	case newest.Ordinal == 0 && state == Lacking && records.expect(0): // no checkpoint yet: replay all records
		records.follow(&Checkpoint{Due: &Due{State: &effect.State{}}})
	case here != nil && records.expect(here.Due.State.Ordinal):
		checkpoints.Lend(here)
		records.follow(here)
	case newest != r.asked && (state == Waiting || records.expect(newest.Ordinal)):
		r.asked = newest
		checkpoints.Fetch(newest)
		return Advanced
	default:
		return Idle
	}
	d.endRecovery()
	return Advanced
}

// endRecovery ends the wait for a checkpoint, if there is one.
func (d *Deliverer) endRecovery() {
	if d.recovery != nil {
		d.recovery = nil
		d.o.Checkpoints.Await(false)
	}
}
