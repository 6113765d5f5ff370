package delivery

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/recovery"
	"github.com/primebft/prime/internal/apply/reply"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/state/transfer"
)

// Applier owns a replica's application for the life of the replica. It collects the facts for a recovery.Machine, and
// carries out the calls that the machine plans. Any goroutine may call its methods, except for the steps.
type Applier struct {
	adapter *Adapter
	viewer  *viewer // nil if the application is no app.Viewer
	records *Records
	file    *recovery.File // nil if the replica is ephemeral
	epoch   atomic.Pointer[epoch]

	start    sync.Once
	stopping sync.Once
	stop     chan struct{}
	done     chan struct{}
	call     atomic.Pointer[call] // nil between calls of the application
	outgrown atomic.Bool          // see measure
	logged   atomic.Uint64        // see NoteLogged
	attached atomic.Int64         // when observe last found the application attached, by Options.Clock

	rehearsals chan rehearsal // see TryRestore

	// These are guarded by the lock of records, so that a plan and the records that it needs change together.
	machine recovery.Machine
	facts   recovery.Facts
	plan    recovery.Plan
	leases  []*Checkpoint // those of facts.Leased
	replay  replayRate

	// State of Step.
	turn    turn
	sums    []wire.Digest   // of the payloads of the batch in delivery
	replies []reply.Reply   // spare memory
	changed <-chan struct{} // after an idle step: closed when there may be work
}

// NewApplier returns the applier of an application and its stream. It does not touch the application's state. The
// caller calls Enter for each epoch, and then runs Start and Record, or calls Step and RecordStep itself.
func NewApplier(application app.Application, records *Records) *Applier {
	adapter := NewAdapter(application)
	return &Applier{adapter: adapter, viewer: newViewer(adapter), records: records, stop: make(chan struct{}),
		done: make(chan struct{}), rehearsals: make(chan rehearsal)}
}

// Adapter returns the adapter through which the application is called.
func (a *Applier) Adapter() *Adapter { return a.adapter }

// Records returns the stream.
func (a *Applier) Records() *Records { return a.records }

// Entered reports whether the applier has had an epoch.
func (a *Applier) Entered() bool { return a.epoch.Load() != nil }

// Name is the application as people know it: what its String says, or its type.
func (a *Applier) Name() string {
	if s, ok := a.adapter.app.(fmt.Stringer); ok {
		return s.String()
	}
	return fmt.Sprintf("%T", a.adapter.app)
}

// Ticker returns the application if it is an app.Ticker, and otherwise nil.
func (a *Applier) Ticker() app.Ticker {
	t, _ := a.adapter.app.(app.Ticker)
	return t
}

// Way returns how the application gets a state that it lacks, in the running epoch.
func (a *Applier) Way() app.Way { return a.adapter.wayIn(a.epoch.Load()) }

// Replaceable reports whether a forced reconfiguration condemns the application's state. A process with its own state
// transfer then keeps only a state at the named position. Others without snapshots keep theirs, which may be the only copy.
func (a *Applier) Replaceable() bool {
	way := a.Way()
	return way == app.EnginesWay || way == app.OwnWay && IsProcess(a.adapter.app)
}

func (a *Adapter) wayIn(e *epoch) app.Way {
	if k := a.kind; k.name(e.Version) != "" {
		return k.way(e.Version)
	}
	return e.Way
}

// restartTime is how long a spool waits for a process that has detached. A long transfer is lost with its spool.
const restartTime = time.Minute

// observe returns what the driver reports. The caller does not hold the lock, because a process wakes the stream.
func (a *Applier) observe(e *epoch) recovery.Application {
	k := a.adapter.kind
	p, separate := k.(*process)
	found := recovery.Application{State: k.state(), Stored: k.ahead(), Way: a.adapter.wayIn(e), Separate: separate}
	if separate {
		now := e.Clock.Now()
		if !k.detached() {
			a.attached.Store(int64(now))
		}
		found.Detached = now-time.Duration(a.attached.Load()) > restartTime
		found.Distrusted = e.Doubts != 0 && p.socket.Distrusted()
	}
	return found
}

// change edits the facts under the lock, and returns the new plan.
func (a *Applier) change(edit func(*recovery.Facts)) recovery.Plan {
	a.records.mu.Lock()
	defer a.records.mu.Unlock()
	before := a.plan
	edit(&a.facts)
	a.replan()
	if a.plan != before {
		a.records.wakeAll()
	}
	return a.plan
}

// replan makes a plan, and holds the records and checkpoints that it needs. The caller holds the lock.
func (a *Applier) replan() {
	r, f, before := a.records, &a.facts, a.plan.Transfer
	f.Stream = r.reach()
	a.plan = a.machine.Plan(f)
	p := &a.plan
	r.hold(p, f.Stream)
	if len(a.leases) > 0 {
		spare := f.Usable() // an application that is not following may yet need it
		if p.Phase == recovery.Following && r.backlog.follows() || p.Phase == recovery.Failed {
			spare = transfer.Target{}
		}
		a.release(func(c *Checkpoint) bool { return c.Target != spare && c.Target.Ordinal <= r.last })
	}
	if e := a.epoch.Load(); e != nil && p.Transfer != before {
		e.Checkpoints.Replanned()
	}
}

// release ends the leases that match. The caller holds the lock.
func (a *Applier) release(match func(*Checkpoint) bool) {
	a.leases = slices.DeleteFunc(a.leases, func(c *Checkpoint) bool {
		gone := match(c)
		if gone {
			c.Release()
		}
		return gone
	})
	a.facts.Leased = a.facts.Leased[:0]
	for _, c := range a.leases {
		a.facts.Leased = append(a.facts.Leased, c.Target)
	}
}

// lease takes over a checkpoint, in place of any other of its ordinal. The caller holds the lock.
func (a *Applier) lease(c *Checkpoint) {
	at, _ := slices.BinarySearchFunc(a.leases, c.Target.Ordinal,
		func(l *Checkpoint, ordinal uint64) int { return cmp.Compare(l.Target.Ordinal, ordinal) })
	a.leases = slices.Insert(a.leases, at, c)
	a.release(func(other *Checkpoint) bool { return other != c && other.Target.Ordinal == c.Target.Ordinal })
}

// Fetched takes over a checkpoint of the running epoch that a transfer has stored or verified. It stays leased until the
// core has reached it, and for as long as the application may need it.
func (a *Applier) Fetched(c *Checkpoint) {
	a.change(func(f *recovery.Facts) {
		f.Trust.Borrow(c.Target.Ordinal)
		a.lease(c)
	})
}

// Learn takes the newest checkpoint of the running epoch that has a proof. An attested one may be older than the one
// before, or zero, because later votes can contest it.
func (a *Applier) Learn(t transfer.Target, proof recovery.Proof) {
	a.change(func(f *recovery.Facts) {
		f.Epoch.Newest[proof] = t
		if proof != recovery.Attested {
			f.Trust.Learn(t)
		}
	})
}

// Steer takes what the epoch's fetcher knows, and returns what it has to do.
func (a *Applier) Steer(t recovery.Transfers) recovery.Plan {
	application := a.observe(a.epoch.Load())
	return a.change(func(f *recovery.Facts) {
		f.Transfers = t
		f.Application.Way, f.Application.Detached = application.Way, application.Detached
	})
}

// Unanswered says whether the replica has long asked for a checkpoint in vain.
func (a *Applier) Unanswered(long bool) {
	a.change(func(f *recovery.Facts) { f.Epoch.Unanswered = long })
}

// Plan returns the current plan.
func (a *Applier) Plan() recovery.Plan {
	a.records.mu.Lock()
	defer a.records.mu.Unlock()
	return a.plan
}

// LoadTrust continues with what a file has stored. It must precede Enter.
func (a *Applier) LoadTrust(f *recovery.File, t recovery.Trust) { a.file, a.facts.Trust = f, t }

// TrustLoaded reports whether LoadTrust was called.
func (a *Applier) TrustLoaded() bool { return a.file != nil }

// Trust returns a copy of what is known about the correctness of the application's state.
func (a *Applier) Trust() *recovery.Trust {
	a.records.mu.Lock()
	defer a.records.mu.Unlock()
	return new(a.facts.Trust)
}

// Judge changes that, whatever the application is doing, and returns a copy. It does not wait for the disk.
func (a *Applier) Judge(change func(*recovery.Trust)) (after *recovery.Trust) {
	a.change(func(f *recovery.Facts) {
		before := f.Trust
		change(&f.Trust)
		if f.Trust.CondemnedSince(&before) { // its checkpoints may be of a discarded history too
			a.release(func(*Checkpoint) bool { return true })
		}
		after = new(f.Trust)
	})
	return after
}

// SaveTrust makes all verdicts so far durable. It may wait for the disk.
func (a *Applier) SaveTrust() error { return a.file.Save(func() recovery.Trust { return *a.Trust() }) }

// Seal prepares for a forced reconfiguration that continues after an ordinal, or after one that is not known yet if that
// is 0. With snapshot, the application will be asked for its state there, and is rebuilt if it has later records. The
// error says why it cannot continue there.
func (a *Applier) Seal(ordinal uint64, snapshot bool) error {
	plan := a.change(func(f *recovery.Facts) {
		f.Epoch.Peers = true
		if snapshot {
			f.Epoch.SealAt = ordinal
		}
	})
	unreachable := plan.Phase == recovery.Needing && plan.Transfer.Fetch.Ordinal == 0 && snapshot
	if ordinal == 0 || a.Way() == app.EnginesWay && !unreachable {
		return nil
	}
	return a.CheckAhead(ordinal)
}

// CheckAhead returns an error if the application has stored records after the last ordinal of the replica's log.
func (a *Applier) CheckAhead(ordinal uint64) error {
	stored := a.adapter.kind.ahead()
	if stored <= ordinal {
		return nil
	}
	return fmt.Errorf("its application has stored ordinal %d, but its write-ahead log ends at %d; start more replicas "+
		"of this epoch, or restart it with an older copy of the application's files, or with those moved aside", stored,
		ordinal)
}
