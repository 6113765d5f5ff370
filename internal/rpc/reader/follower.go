package reader

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/apply/follower"
	"github.com/primebft/prime/internal/apply/guard"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/state/snapshot"
	"github.com/primebft/prime/internal/sys/defaultlog"
)

// FollowerOptions are what a Follower is made with. Of Options it sets Wants, Applied and Store itself.
type FollowerOptions struct {
	Options
	App       app.Application
	Dir       string               // in which a folder for checkpoints is made; empty: the system's for temporary files
	DataDir   string               // in which the copy is kept between runs, instead; empty: it is not kept
	Stateless bool                 // the application is given no state, and misses what is before a checkpoint
	OnJump    func(ordinal uint64) // is told when the stream continues after a checkpoint; nil forbids gaps
	// HoldRollback keeps a discarded position in DataDir until AcknowledgeRollback.
	HoldRollback bool
}

// Follower runs an application with the stream that f+1 replicas vouch for.
type Follower struct {
	*Session
	o         FollowerOptions
	adapter   *delivery.Adapter
	dir       *directory // nil if the application is given no checkpoints
	applied   atomic.Uint64
	restarted atomic.Bool // the application has started again without a state
	begun     atomic.Bool // it has applied a record or passed a barrier, so a later checkpoint leaves a gap
	confirmed atomic.Bool // the state from the previous run has been confirmed or replaced
	ended     chan struct{}
	closing   sync.Once
	past      reconfig.PastVersions // of the epochs before the first configuration

	queries  chan query // to the goroutine of run; unbuffered, so waiting queries are held by their callers
	rewinds  uint64     // how often the application has started over; under the session's lock
	panicked bool       // in a query; only the goroutine of run uses it

	comparer
	resumption
	spooling
	verified atomic.Uint64 // see Verified

	mu      sync.Mutex
	changed chan struct{} // closed when applied has risen; nil: nobody waits
	sum     [32]byte      // of the stream up to applied
	settled chan struct{} // closed when no comparison is due, or one has succeeded; nil if no call waits
}

// Follow starts a follower, and returns at once.
func Follow(o FollowerOptions) (*Follower, error) {
	o.Log = defaultlog.Or(o.Log)
	f := &Follower{o: o, ended: make(chan struct{}), queries: make(chan query)}
	f.past = reconfig.ReadPastVersions(o.ClusterFile, o.Cluster.ID)
	news := make(chan struct{}, 1)
	var err error
	calls := delivery.Options{Cluster: o.Cluster.ID, Dir: o.DataDir, Log: o.Log, ForcedSince: f.mayHoldDiscarded}
	f.adapter, err = delivery.NewFollowerAdapter(o.App, calls, func() {
		f.restarted.Store(true)
		signal(news)
	})
	if err != nil {
		return nil, err
	}
	if o.Stateless && f.adapter.Persistent() {
		return nil, errors.New("an app.Database needs every record, so it cannot be used with Stateless; unset Stateless")
	}
	o.Wants, o.Applied, o.recheck = follower.FromCheckpoint, f.Applied, true
	if o.Dir != "" || o.DataDir == "" {
		removeAbandoned(o.Dir, o.Log)
	}
	if o.Stateless {
		f.adapter.Observe()
	} else {
		o.Wants = f.adapter.Wants(o.Cluster.ApplicationVersion)
	}
	if !o.Stateless && o.Wants != follower.FromBeginning {
		if stored := f.adapter.Stored(); stored.Sum != [32]byte{} {
			o.expected = Position{stored.Epoch, stored.At.Ordinal, stored.Sum, time.Now()}
		}
		if f.dir, err = openDirectory(&o); err != nil {
			return nil, err
		}
		o.Store, o.cache = f.dir.store, true
		if p := f.dir.position; p != nil && !p.initial.Discarded {
			o.expected = Position{Ordinal: p.initial.Ordinal, Digest: p.initial.Digest}
		}
	}
	if f.Session, err = newSession(o.Options, news); err != nil {
		return nil, errors.Join(err, f.closeDirectory())
	}
	go func() {
		defer close(f.ended)
		err := f.run()
		f.adapter.End()
		f.end(err)
		if f.spool != nil {
			f.spool.Discard()
		}
		f.abandon()
		f.invalidateDiverged()
		f.saveVerdict()
	}()
	return f, nil
}

func (f *Follower) closeDirectory() error {
	if f.dir == nil {
		return nil
	}
	return f.dir.close()
}

// Applied is the last ordinal whose effect the application has.
func (f *Follower) Applied() uint64 {
	if f.restarted.Load() || f.adapter.Unconfirmed() {
		return 0
	}
	return f.applied.Load()
}

// Position is Applied, and the digest of the stream up to there.
func (f *Follower) Position() (ordinal uint64, sum [32]byte) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.applied.Load(), f.sum
}

// Barrier is Session.Barrier. In a cluster without records, it also waits until the stream has replaced or
// refuted what the application's database contains.
func (f *Follower) Barrier(ctx context.Context) error {
	if err := f.Session.Barrier(ctx); err != nil {
		return err
	}
	f.begun.Store(true)
	if !f.adapter.Unconfirmed() {
		return nil
	}
	return f.awaitUntil(ctx, func() bool { return !f.adapter.Unconfirmed() })
}

// Reach returns when the application has an ordinal that a correct replica has executed in an epoch.
func (f *Follower) Reach(ctx context.Context, epoch uint32, ordinal uint64) error {
	f.Session.mu.Lock()
	same := f.epoch.cluster.Epoch == epoch
	f.Session.mu.Unlock()
	if !same { // ordinals may have begun anew in between
		return f.Barrier(ctx)
	}
	return f.await(ctx, ordinal)
}

// Wait returns when the application has an ordinal. It fails if the follower has stopped, whatever it has applied.
func (f *Follower) Wait(ctx context.Context, ordinal uint64) error {
	return cmp.Or(f.await(ctx, ordinal), f.Err())
}

func (f *Follower) await(ctx context.Context, ordinal uint64) error {
	return f.awaitUntil(ctx, func() bool { return f.Applied() >= ordinal })
}

func (f *Follower) awaitUntil(ctx context.Context, reached func() bool) error {
	for {
		f.mu.Lock()
		if f.changed == nil {
			f.changed = make(chan struct{})
		}
		changed := f.changed
		f.mu.Unlock()
		if reached() {
			return nil
		}
		select {
		case <-changed:
		case <-f.Done():
			return f.Err()
		case <-ctx.Done():
			return fmt.Errorf("%s: %w", f.standing(), ctx.Err())
		}
	}
}

// Close ends the follower, waits for the application's last call, and removes its temporary directory.
func (f *Follower) Close() (err error) {
	f.closing.Do(func() {
		f.Session.Close()
		f.adapter.Interrupt()
		<-f.ended
		err = f.closeDirectory()
	})
	return err
}

// run gives the application what there is, until the session ends or the application fails.
func (f *Follower) run() error {
	expiry := time.NewTicker(time.Minute) // of snapshots, even if no replica answers
	defer expiry.Stop()
	for f.Err() == nil {
		f.tend()
		work := f.next()
		if work != nil {
			if err := work(); err != nil {
				return err
			}
			if err := f.answerWaiting(); err != nil {
				return err
			}
			continue
		}
		select {
		case q := <-f.queries:
			if err := f.answer(q); err != nil {
				return err
			}
		case <-f.news:
		case <-expiry.C:
		case <-f.Done():
		}
	}
	return nil
}

// next is what the application is to be given now; nil: nothing. It decides under the session's lock. The work runs
// without that lock, and so does what fetch leaves to be done: both may take long.
func (f *Follower) next() (work func() error) {
	s, then := f.Session, func() {}
	defer func() { then() }()
	s.mu.Lock()
	defer s.mu.Unlock()
	defer s.step()
	if f.restarted.Load() {
		f.applied.Store(0)
		f.restarted.Store(false)
		s.state.Rewind()
		f.rewinds++
		f.replaying, f.lastEpoch = false, 0
	}
	e := s.epoch
	f.adapter.SetTimeline(reconfig.Timeline(&e.cluster)) // replicas serve a reader only in its own epoch
	if f.dir != nil {
		s.state.Compare(len(f.held) > 0)
		f.most = mostSnapshots + e.group.F()
	}
	if c, ok := s.state.Stable(f.Applied()); ok {
		return func() error { f.stable(c, e); return nil }
	}
	if f.comparer.running == nil && f.comparer.waiting == nil {
		f.endComparisonWait()
	}
	if work, busy := f.nextSpooled(); busy {
		return work
	}
	if work := f.resumeStored(); work != nil {
		return work
	}
	if f.replaying && len(f.own) == 0 {
		return f.readJournal
	}
	if batch, journalled := f.take(); len(batch) > 0 {
		version, known := f.versionAt(batch[0].Epoch)
		sum := s.state.Progress().Sum
		if f.o.Stateless {
			version, known = 0, true
		}
		due := s.state.Due(batch)
		return func() (err error) {
			if !known {
				if version, err = s.fetchVersion(batch[0].Epoch); err != nil {
					return err
				}
			}
			if !journalled && f.dir != nil && f.dir.journal != nil {
				f.dir.journal.append(batch)
			}
			return f.deliver(batch, due, version, sum)
		}
	}
	work, then = f.nextCheckpoint()
	return work
}

// nextCheckpoint is the part of next for a follower that has no records. The caller holds the session's lock, and calls
// then without it.
func (f *Follower) nextCheckpoint() (work func() error, then func()) {
	var here *snapshot.Checkpoint
	s, e, then := f.Session, f.epoch, func() {}
	c, lacks := s.state.Lacks()
	badVersion := delivery.CheckVersion(f.o.App, s.epoch.cluster.ApplicationVersion, false)
	switch {
	case lacks && f.o.Stateless && f.o.OnJump == nil && f.begun.Load() && c.Ordinal > f.Applied():
		return fail("%w: the replicas have discarded ordinal %d; consume the records faster, or accept gaps with "+
			"Config.OnJump (prime follow --skip)", delivery.ErrRecordsGone, f.Applied()+1), then
	case lacks && (c.Ordinal == 0 || f.o.Stateless):
	case s.o.Store == nil && lacks:
		return fail("%w: the replicas no longer hold ordinal %d, and the application has no snapshots from which to "+
			"start later", delivery.ErrRecordsGone, f.Applied()+1), then
	case s.o.Store == nil:
		return nil, then
	case lacks && badVersion != nil:
		return fail("the follower cannot continue in epoch %d: %w", s.epoch.cluster.Epoch, badVersion), then
	default:
		if here, c, then = s.fetch(); here == nil {
			f.spoolFor(e.target())
			return nil, then
		}
	}
	return func() error { return f.install(e, c, here) }, then
}

// versionAt returns the application version of an epoch. If a save has failed, the file of past versions has a gap.
// That does not stop an application that only has version 0. The caller holds the session's lock.
func (f *Follower) versionAt(epoch uint32) (version int, known bool) {
	if version, known = f.Session.versions[epoch]; known {
		return version, true
	}
	version, known = f.past.At(epoch, &f.o.Cluster)
	return version, known || f.o.Cluster.ApplicationVersion == 0 && delivery.CheckVersion(f.o.App, 1, false) != nil
}

// fail is work that ends the follower.
func fail(format string, args ...any) func() error {
	return func() error { return fmt.Errorf(format, args...) }
}

// deliver gives the application a batch, and takes a snapshot after each ordinal that is due.
func (f *Follower) deliver(batch []app.Record, due []uint64, version int, sum [32]byte) error {
	last, epoch := batch[len(batch)-1].Ordinal, batch[0].Epoch
	if epoch != f.lastEpoch {
		f.capture(f.applied.Load()) // every epoch ends with a checkpoint
	}
	f.lastEpoch, f.lastVersion = epoch, version
	f.begun.Store(true)
	f.savePosition(epoch, last, sum, batch[len(batch)-1].Time)
	for len(batch) > 0 {
		end := len(batch)
		if len(due) > 0 && due[0] != last {
			end = slices.IndexFunc(batch, func(r app.Record) bool { return r.Ordinal > due[0] })
		}
		if dealt, err := f.adapter.Deliver(batch[:end:end], version); !dealt {
			return err
		}
		if batch = batch[end:]; len(batch) == 0 {
			f.has(last, sum)
		}
		if len(due) > 0 {
			f.capture(due[0])
			due = due[1:]
		}
	}
	return nil
}

// jump lets the application go on after a checkpoint; here is nil if it needs no state of it.
func (f *Follower) jump(e *epoch, c follower.Checkpoint, here *snapshot.Checkpoint) (err error) {
	f.savePosition(e.number, c.Ordinal, c.Sum, 0)
	var open func() (io.ReadCloser, error)
	if here != nil && c.Snapshot {
		open = func() (io.ReadCloser, error) { return here.Application(), nil }
		head, err := here.Head()
		c.Inside = err == nil && delivery.IsInside(head) && here.Digest() != e.cluster.Survivors
	} else if here != nil { // only a checkpoint without data can stand for a nil snapshot
		if _, size := snapshot.ApplicationExtent(new(here.Manifest())); size > 0 {
			return guard.ErrNoState
		}
	}
	if here != nil || c.Ordinal == 0 {
		var has delivery.Position
		has.Ordinal, has.Digest = f.Position()
		err = f.adapter.Install(has, c, e.cluster.Epoch, e.cluster.ApplicationVersion, open)
	}
	if errors.Is(err, guard.ErrDiffers) { // the saved checkpoint may precede a repair, so the next start fetches one
		return errors.Join(fmt.Errorf("%w: %w; %s", ErrDiverged, err, otherForm), f.dir.store.Undo(0))
	}
	if err == nil && f.dir != nil { // its blocks need not come again with the next one
		err = f.dir.store.Only(c.Ordinal)
	}
	if err == nil && here != nil {
		err = f.adapter.SetVersion(e.cluster.ApplicationVersion, c.Ordinal+1) // before any read
	}
	if err != nil {
		return err
	}
	defer f.has(c.Ordinal, c.Sum)
	if c.Ordinal == 0 {
		return nil
	}
	f.Session.o.Log.Info("the follower resumes from a checkpoint", "ordinal", c.Ordinal)
	if f.o.OnJump != nil {
		f.o.OnJump(c.Ordinal)
	}
	return nil
}

// has lets reads go on that wait for an ordinal.
func (f *Follower) has(ordinal uint64, sum [32]byte) {
	if !f.confirmed.Load() && !f.adapter.Unconfirmed() {
		f.confirmed.Store(true)
		if !f.o.HoldRollback {
			f.AcknowledgeRollback()
		}
	}
	f.mu.Lock()
	f.applied.Store(ordinal)
	f.sum = sum
	if f.changed != nil {
		close(f.changed)
		f.changed = nil
	}
	f.mu.Unlock()
	f.Step()
}
