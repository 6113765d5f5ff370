package reader

import (
	"errors"
	"path/filepath"

	"github.com/primebft/prime/internal/apply/follower"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/state/transfer"
)

// SlowTransferRemedy is the advice for a transfer that cannot keep up with the load.
const SlowTransferRemedy = "lower the load until the transfer has ended, or provide more bandwidth"

// spooling is the part of a Follower that bridges a long transfer. Only the goroutine of run uses it.
type spooling struct {
	spool       *Spool // nil if there is none
	stage       spoolStage
	rollbacks   int    // Session.rollbacks when it began
	awaitsEpoch uint32 // of its next batch
	refused     uint64 // the base of the last spool that failed
}

// spoolStage is what a follower has done with its spool.
type spoolStage uint8

const (
	spoolFetching spoolStage = iota // the session fetches the base
	spoolRestored                   // the application has the state of the base
	spoolApplying                   // it has spooled records too, and the session fetches none
)

func (f *Follower) spoolOptions() SpoolOptions {
	o := f.o.Options
	o.Cluster = f.epoch.cluster
	return SpoolOptions{Options: o, Dir: filepath.Join(f.dir.path, checkpointsName), News: func() { signal(f.news) }}
}

// spoolFor makes the spool follow the checkpoint that is being fetched. The caller holds the session's lock.
func (f *Follower) spoolFor(c follower.Checkpoint) {
	if f.spool == nil && c.Ordinal != 0 && c.Ordinal != f.refused {
		f.spooling = spooling{spool: NewSpool(f.spoolOptions(), c), rollbacks: f.Session.rollbacks}
	}
}

// nextSpooled is the part of next that concerns the spool. If busy is true, next must do nothing else. The caller holds
// the session's lock.
func (f *Follower) nextSpooled() (work func() error, busy bool) {
	if f.spool == nil {
		return nil, false
	}
	s, e, status := f.Session, f.epoch, f.spool.Status()
	drop := func() error { f.dropSpool(status.Err); return nil }
	switch target := e.target(); {
	case f.spooling.rollbacks != s.rollbacks || errors.Is(status.Err, ErrGivenUp),
		status.Version != e.cluster.ApplicationVersion,
		f.stage >= spoolRestored && f.applied.Load() < status.Base.Ordinal: // the application has started again
		return drop, true
	case f.stage >= spoolRestored && status.Last > f.applied.Load():
		return f.applySpooled()
	case f.stage >= spoolRestored || status.Err != nil:
		return drop, true
	case target.Ordinal != 0 && target != status.Base, len(e.wanted) == 0:
		return drop, true
	case e.paused != status.Lagging:
		e.paused = status.Lagging
		return func() error { e.agent.Hold(status.Hold()); return nil }, true
	}
	return nil, false
}

// applySpooled returns the work of applying the spool's next batch. The caller holds the session's lock.
func (f *Follower) applySpooled() (work func() error, busy bool) {
	s := f.Session
	if f.awaitsEpoch > f.epoch.number { // OnChange precedes the records of its epoch
		return nil, true
	}
	return func() error {
		batch, sum, err := f.spool.Read(f.life, f.applied.Load())
		if err != nil {
			f.dropSpool(err)
			return nil
		}
		s.mu.Lock()
		f.awaitsEpoch = batch[0].Epoch
		version := f.epoch.cluster.ApplicationVersion
		f.adapter.SetTimeline(reconfig.Timeline(&f.epoch.cluster)) // the session may have entered another epoch
		usable := f.spooling.rollbacks == s.rollbacks && batch[0].Epoch <= f.epoch.number &&
			version == f.spool.Status().Version
		if usable {
			s.state.Skip(lastOrdinal(batch), sum)
			s.state.Replay(true)
			f.replaying, f.own, f.stage = false, nil, spoolApplying
		}
		s.mu.Unlock()
		if !usable {
			return nil
		}
		f.received.Add(follower.Size(batch))
		return f.deliver(batch, nil, version, sum)
	}, true
}

// dropSpool returns the follower to its own session. err is nil unless the spool has failed.
func (f *Follower) dropSpool(err error) {
	if f.spool == nil {
		return
	}
	base := f.spool.Status().Base
	f.spool.Discard()
	switch {
	case errors.Is(err, ErrTooSlow):
		f.o.Log.Warn("the follower's transfer cannot keep up with the load; "+SlowTransferRemedy, "why", err)
	case err != nil:
		f.o.Log.Warn("cannot keep the updates that arrive during a transfer; it may have to be repeated", "why", err)
	}
	s := f.Session
	s.mu.Lock()
	e := s.epoch
	if f.stage == spoolApplying {
		s.state.Replay(false)
	}
	if f.spooling, e.paused = (spooling{}), false; err != nil {
		f.refused = base.Ordinal
	}
	s.step()
	s.mu.Unlock()
	e.agent.Hold(transfer.NotHeld)
}
