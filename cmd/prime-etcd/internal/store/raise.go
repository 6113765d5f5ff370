package store

import (
	"math"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/primebft/prime/cmd/prime-etcd/internal/codec"
	"github.com/primebft/prime/cmd/prime-etcd/internal/segments"
)

// RaiseMode selects what a Raise request does (docs/spec/etcd.md).
type RaiseMode int64

// The modes.
const (
	RaiseIfRolledBack RaiseMode = iota // raise the revision if RolledBack is true
	RaiseAlways                        // raise the revision in any case
	RaiseNever                         // keep revisions and history, and make RolledBack false
	RaiseChecked                       // only record that no epoch up to the given one needs a raise
	raiseUnlessSince                   // see RaiseUnlessSince
)

// fallbackStep is added to a revision that is already ahead of the clock.
const fallbackStep = 1_000_000_000

// From version 2 on, a raised revision counts ticks since 2025. It has at most 14 digits until 2056, which is the
// precision of Lua's JSON encoder.
const (
	firstTick        = 1_735_689_600_000_000 // in Unix microseconds
	tickMicroseconds = 10
	longRevision     = 100_000_000_000_000 // the first with 15 digits
)

var errRevisionLimit = status.Error(codes.OutOfRange, "prime-etcd: the revision is too high to be raised")

// Raise is the request that raises the revision to a number derived from the clock, and marks it compacted. That number
// grows faster than a store writes, so the result is above every revision that an earlier restore of the same backup
// has served. forced is as for RolledBack.
func Raise(mode RaiseMode, forced uint32, clock time.Time) Request {
	w := codec.Writer{raiseKind}
	w.Int(int64(mode))
	w.Int(int64(forced))
	w.Int(clock.UnixMicro())
	return Request(w)
}

// RaiseUnlessSince is Raise with RaiseAlways, but has no effect if the revision was raised after a time. It needs store
// version 3.
func RaiseUnlessSince(since, clock time.Time) Request {
	w := codec.Writer(Raise(raiseUnlessSince, 0, clock))
	w.Int(since.UnixMilli())
	return Request(w)
}

// RaisedSince reports whether the revision was raised after a time. Imports and versions before 3 do not record that,
// but only a raise takes the revision up to the clock. Any goroutine may call it.
func (s *Store) RaisedSince(since, clock time.Time) bool {
	if last := s.lastRaise.Load(); last != 0 {
		return last > since.UnixMilli()
	}
	revision := s.View().KV.Rev()
	return s.AboveClock(revision, since) && !s.AboveClock(revision, clock.Add(2*mostAhead*time.Millisecond))
}

// origin is the section that tells whether the state has been rolled back since the revision was last raised.
type origin struct {
	state atomic.Pointer[originState]
	epoch uint32 // of the record that is being executed; not part of the state
}

type originState struct {
	cluster [32]byte // the cluster whose clients know these revisions; zero before the first record of version 1
	raised  uint32   // no epoch up to this one needs a raise
}

func (o *origin) reset() { o.state.Store(&originState{}) }

func (o *origin) encode(w *codec.Writer) {
	state := o.state.Load()
	w.Bytes(state.cluster[:])
	w.Int(int64(state.raised))
}

func (o *origin) decode(r *codec.Reader) {
	var state originState
	copy(state.cluster[:], r.Bytes())
	state.raised = uint32(r.Int())
	o.state.Store(&state)
}

// noteOrigin is called before each record.
func (s *Store) noteOrigin(epoch uint32) {
	s.origin.epoch = epoch
	if state := s.origin.state.Load(); state.cluster == [32]byte{} && s.CurrentVersion() > 0 {
		s.origin.state.Store(&originState{s.o.Cluster, max(state.raised, max(epoch, 1)-1)})
	}
}

// CheckedEpoch returns the epoch up to which every forced reconfiguration has been followed by a raise. It is false
// before the first record of version 1, and for the state of another cluster. Any goroutine may call it.
func (s *Store) CheckedEpoch() (epoch uint32, known bool) {
	state := s.origin.state.Load()
	return state.raised, state.cluster == s.o.Cluster
}

// RolledBack reports whether clients may have seen revisions that the store has lost: its state comes from the backup
// of another cluster, or the revision has not been raised since the epoch forced. That is the newest epoch that began
// with a checkpoint chosen by operators, or 0. Any goroutine may call it.
func (s *Store) RolledBack(forced uint32) bool {
	state := s.origin.state.Load()
	return state.cluster != [32]byte{} && state.cluster != s.o.Cluster || state.raised < forced
}

func (s *Store) raise(c call, r *codec.Reader) Outcome {
	mode, forced, clock := RaiseMode(r.Int()), r.Int(), r.Int()
	lastMode, since := RaiseChecked, int64(0)
	if mode == raiseUnlessSince && s.CurrentVersion() >= 3 {
		lastMode, since = mode, r.Int()
	}
	switch {
	case r.End() != nil, mode < 0, mode > lastMode, forced < 0, forced > int64(s.origin.epoch):
		return Outcome{Err: errNoRequest}
	case mode == RaiseChecked:
		state := s.origin.state.Load()
		s.origin.state.Store(&originState{state.cluster, max(state.raised, uint32(forced))})
		return Outcome{}
	case mode == RaiseIfRolledBack && !s.RolledBack(uint32(forced)),
		mode == raiseUnlessSince && s.lastRaise.Load() > since:
		return Outcome{} // another frontend was first
	case mode == RaiseAlways && s.imported != nil:
		return Outcome{Err: errImporting}
	}
	// An import in progress has an empty store, and replaces its revision.
	if mode != RaiseNever && s.imported == nil {
		// c.start has been checked against ordered time. It is later than the clock if ordered time is ahead.
		if err := s.raiseTo(min(clock, (c.start+1)*1000)); err != nil {
			return Outcome{Err: err}
		}
		if s.CurrentVersion() >= 3 {
			s.lastRaise.Store(c.start)
			s.o.Log.Info("made the existing leases unrenewable, so that holders of locks learn of a rollback", "leases",
				s.View().leases.endRenewals(c.start))
		}
	}
	if _, own := s.CheckedEpoch(); !own && s.CurrentVersion() >= 2 {
		s.frontends.reset() // the backup's URLs may lead to the original cluster
	}
	s.origin.state.Store(&originState{s.o.Cluster, s.origin.epoch})
	return Outcome{}
}

// clockRevision returns the revision that stands for a time, in the units of old. clock is in Unix microseconds.
func (s *Store) clockRevision(old, clock int64) int64 {
	if s.CurrentVersion() >= 2 && old < longRevision { // a store that version 1 has raised keeps counting microseconds
		return (max(clock, firstTick) - firstTick) / tickMicroseconds
	}
	return clock
}

// AboveClock reports whether a raise at that time would add a fixed step to old. Every restore of one backup would then
// continue with the same revision.
func (s *Store) AboveClock(old int64, clock time.Time) bool {
	return s.clockRevision(old, clock.UnixMicro()) <= old+1
}

// raised returns the revision that follows old after a raise. clock is in Unix microseconds.
func (s *Store) raised(old, clock int64) (int64, error) {
	revision := s.clockRevision(old, clock)
	if revision <= old+1 { // a watcher that has seen old resumes at old+1, which must be compacted
		revision = old + fallbackStep
	}
	if revision > math.MaxInt64/4 || revision < old {
		return 0, errRevisionLimit
	}
	return revision, nil
}

// RaisedImport returns the revision that an import continues with, if its file may lack the revisions after old. As
// for Raise, ordered time limits the clock.
func (s *Store) RaisedImport(old int64, clock time.Time) (int64, error) {
	return s.raised(old, min(clock.UnixMicro(), (s.Time()+mostAhead)*1000))
}

// raiseTo replaces the view, so that open watches find their revisions compacted. clock is in Unix microseconds.
func (s *Store) raiseTo(clock int64) error {
	v := s.View()
	m, err := v.metadata()
	if err != nil {
		return err
	}
	old := v.kv.Rev()
	revision, err := s.raised(old, clock)
	if err != nil {
		return err
	}
	m.compacted = revision
	s.installCompacted(v.backend.Revisions(), &m)
	s.o.Log.Info("raised the revision and marked it compacted, so that watchers list again", "from", old, "to", revision)
	return nil
}

// installCompacted is install for revisions that may still include compacted entries.
func (s *Store) installCompacted(revisions *segments.State, m *metadata) {
	m.compacting = m.compacted > 0
	s.install(revisions, m)
	s.compactor.reset()
	s.compactor.running.Store(m.compacting)
	s.beginCompaction()
}
