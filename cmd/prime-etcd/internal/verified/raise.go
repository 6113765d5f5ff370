package verified

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	etcderrors "go.etcd.io/etcd/server/v3/etcdserver/errors"

	"github.com/primebft/prime/cmd/prime-etcd/internal/store"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/succession"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/sys/chans"
)

// historyPause is the pause after too few replicas have answered a request for past epochs.
const historyPause = 5 * time.Second

// raiseOverride ends the errors of a raise that the frontend refuses.
const raiseOverride = "stop the frontend and run prime-etcd bump-revision"

// rollback is what a frontend knows about restores and forced reconfigurations. Both discard revisions that clients
// may have seen, so the frontend raises the revision before it serves (docs/spec/etcd.md).
type rollback struct {
	forced atomic.Uint32 // the newest known epoch that began with a checkpoint chosen by operators
	newest atomic.Uint32 // the newest epoch that forced accounts for; 0 in store version 0
	keep   atomic.Uint32 // see KeepRevisions; 0: no epoch
	kept   atomic.Bool   // see KeptRevisions
	served atomic.Bool   // a barrier has completed

	trustClock atomic.Bool // see TrustClock

	positionChecked atomic.Bool   // raiseIfPositionLost has succeeded
	checking        chan struct{} // has a token while it runs
	sinceLoss       *epochSearch  // of the epochs after the lost position

	wake chan struct{} // makes checkEpochs check the newest epoch

	mu   sync.Mutex
	last uint32        // the epoch of the last configuration
	gap  *gap          // the newest one
	skip chan struct{} // has a token when there is a new gap
}

// gap stands for epochs that the frontend has not seen: those before its first, or those that it has skipped.
type gap struct {
	before   uint32
	searched chan struct{} // closed when forced accounts for all earlier epochs, or a newer gap replaces this one
}

func (r *rollback) newestGap() *gap {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.gap
}

// noteGap makes requests wait for searchGaps, unless the epoch follows the last one.
func (r *rollback) noteGap(epoch uint32) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.gap == nil || epoch > r.last+1 {
		r.gap.release()
		r.gap = &gap{epoch, make(chan struct{})}
		chans.Wake(r.skip)
	}
	r.last = epoch
}

// release closes searched once. The caller holds the lock.
func (g *gap) release() {
	if g == nil {
		return
	}
	select {
	case <-g.searched:
	default:
		close(g.searched)
	}
}

// note is called with the frontend's first configuration, and with each later one.
func (r *rollback) note(c config.Cluster) {
	r.noteGap(c.Epoch)
	r.mu.Lock()
	defer r.mu.Unlock()
	if c.ApplicationVersion == 0 { // which cannot raise the revision
		r.forced.Store(0)
		r.newest.Store(0)
		return
	}
	if c.Survivors != [32]byte{} {
		r.forced.Store(c.Epoch)
	}
	if r.newest.Store(c.Epoch); r.served.Load() {
		r.signal()
	}
}

func (r *rollback) signal() { chans.Wake(r.wake) }

// checkEpochs handles each new epoch at once, because watchers take no barrier. It records the result in the store, so
// that later starts need not search.
func (s *Store) checkEpochs() {
	r := &s.rollback
	for {
		select {
		case <-r.wake:
		case <-s.life.Done():
			return
		}
		// After a failure, the next barrier raises the revision, and the next epoch or start records the result.
		epoch := r.newest.Load()
		if epoch <= 1 || s.Barrier(s.life) != nil {
			continue
		}
		if checked, _ := s.store.CheckedEpoch(); checked < epoch {
			_, _ = s.execute(s.life, store.Raise(store.RaiseChecked, epoch, s.clock.wall()), ordinary)
		}
	}
}

// searchGaps searches the epochs that no frontend has checked for a rollback.
func (s *Store) searchGaps() {
	r := &s.rollback
	for retry := (<-chan time.Time)(nil); ; {
		select {
		case <-r.skip:
		case <-retry:
		case <-s.life.Done():
		}
		g := r.newestGap()
		if s.life.Err() != nil || s.follower.Barrier(s.life) != nil { // the copy has ended
			return
		}
		forced, err := s.forcedBefore(g.before)
		if err != nil {
			if retry == nil && s.life.Err() == nil {
				s.cfg.Log.Warn("cannot check past reconfigurations; retrying before serving", "error", err)
			}
			retry = time.After(historyPause)
			continue
		}
		r.mu.Lock()
		if retry = nil; r.newest.Load() != 0 {
			r.forced.Store(max(r.forced.Load(), forced))
		}
		g.release()
		r.mu.Unlock()
	}
}

// forcedBefore returns the newest unchecked epoch before the given one that may have discarded writes, or 0.
func (s *Store) forcedBefore(epoch uint32) (uint32, error) {
	checked, known := s.store.CheckedEpoch()
	if !known { // a raise is due anyway, unless the revisions of a restore are kept
		if checked = s.rollback.keep.Load(); checked == 0 || checked >= epoch {
			return 0, nil
		}
	}
	first := max(checked, 1) + 1
	search := succession.Search{Dialer: operator.Dialer{Key: s.cfg.Key}, Anchor: s.Status().Cluster}
	history, err := search.History(s.life, first, epoch-1)
	return lastForced(first, history, s.cfg.Log), err
}

// lastForced returns the newest of consecutive epochs that began with a forced reconfiguration, or 0. An epoch that the
// replicas do not remember counts as forced.
func lastForced(first uint32, history []succession.Past, log *slog.Logger) uint32 {
	for i, past := range slices.Backward(history) {
		switch epoch := first + uint32(i); past.Kind {
		case succession.Unknown:
			log.Warn("assuming that a reconfiguration has discarded writes: no frontend has seen it, and fewer than "+
				"f+1 replicas provide it; watchers must list again, and leases end", "epoch", epoch)
			return epoch
		case succession.Forced:
			return epoch
		}
	}
	return 0
}

// awaitSearch returns when rollback.forced accounts for all epochs that the frontend has not seen.
func (s *Store) awaitSearch(ctx context.Context) error {
	for {
		g := s.rollback.newestGap()
		select {
		case <-g.searched:
			if g == s.rollback.newestGap() {
				return nil
			}
		case <-s.life.Done():
			return s.Err()
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// raiseIfRolledBack follows each barrier, and precedes each etcd request.
func (s *Store) raiseIfRolledBack(ctx context.Context) error {
	if err := s.awaitSearch(ctx); err != nil {
		return err
	}
	for s.store.RolledBack(s.rollback.forced.Load()) {
		mode := store.RaiseIfRolledBack
		if keep := s.rollback.keep.Load(); keep > 0 && s.rollback.forced.Load() <= keep {
			mode = store.RaiseNever
			s.rollback.kept.Store(true)
		}
		switch err := s.raise(ctx, mode); {
		case errors.Is(err, store.ErrVersion): // the cluster has returned to version 0
			return nil
		case ctx.Err() != nil:
			return ctx.Err()
		case errors.Is(err, etcderrors.ErrTimeout): // the outcome is unknown, and the request is idempotent
		case err != nil:
			return fmt.Errorf("cannot raise the revision after a restore: %w", err)
		}
	}
	if err := s.raiseIfPositionLost(ctx); err != nil {
		return err
	}
	if !s.rollback.served.Load() && !s.rollback.served.Swap(true) {
		s.rollback.signal()
	}
	return nil
}

func (s *Store) raise(ctx context.Context, mode store.RaiseMode) error {
	if mode == store.RaiseIfRolledBack {
		if err := s.checkClock(ctx, raiseOverride); err != nil {
			return err
		}
		err := s.checkRevision(s.View().KV.Rev(), raiseOverride)
		if err != nil && s.store.RolledBack(s.rollback.forced.Load()) { // unless another frontend has just raised it
			return err
		}
	}
	_, err := s.execute(ctx, store.Raise(mode, s.rollback.forced.Load(), s.clock.wall()), ordinary)
	return err
}

// checkClock refuses a clock that is behind ordered time, because a raise to it could repeat revisions. Ordered time
// may be the wrong one, so the error ends with override.
func (s *Store) checkClock(ctx context.Context, override string) error {
	if s.rollback.trustClock.Load() {
		return nil
	}
	if s.OrderedLead() <= clockTolerance { // ordered time may be as old as the backup: order a request without effect
		_, err := s.execute(ctx, store.Raise(store.RaiseChecked, 0, s.clock.wall()), ordinary)
		if err != nil && !errors.Is(err, store.ErrVersion) {
			return err
		}
	}
	if lead := s.OrderedLead(); lead > clockTolerance {
		return fmt.Errorf("this machine's clock is %s behind ordered time, so revisions could repeat; correct the "+
			"clock, or if it is right, %s", lead.Round(time.Second), override)
	}
	return nil
}

// checkRevision refuses a revision above the clock, because only the operator knows how far earlier raises took it.
func (s *Store) checkRevision(old int64, override string) error {
	if s.rollback.trustClock.Load() || !s.store.AboveClock(old, s.clock.wall()) {
		return nil
	}
	return fmt.Errorf("the revision %d is above the clock, so revisions could repeat; %s until the revision exceeds "+
		"all that clients have seen", old, override)
}

// BumpRevision raises the revision and marks it compacted, so that all watchers list again. From store version 3
// on, it also makes the existing leases unrenewable.
func (s *Store) BumpRevision(ctx context.Context) error { return s.raise(ctx, store.RaiseAlways) }

// TrustClock allows a raise to the frontend's clock even if ordered time is ahead of it. Call it before the first
// barrier.
func (s *Store) TrustClock() { s.rollback.trustClock.Store(true) }

// KeepRevisions accepts the revisions and history that remain after a restore or a forced reconfiguration, for all
// frontends, if it began the given epoch or an earlier one. An epoch that has not begun also accepts a rollback that
// only this frontend has seen. Call it before the first barrier.
func (s *Store) KeepRevisions(epoch uint32) { s.rollback.keep.Store(epoch) }

// KeptRevisions reports whether KeepRevisions has prevented a raise that was due.
func (s *Store) KeptRevisions() bool { return s.rollback.kept.Load() }
