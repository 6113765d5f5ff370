package verified

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	etcderrors "go.etcd.io/etcd/server/v3/etcdserver/errors"

	"github.com/primebft/prime/cmd/prime-etcd/internal/store"
	"github.com/primebft/prime/config"
)

// rollback is what a frontend knows about restores and forced reconfigurations. Both discard revisions that clients
// may have seen, so the frontend raises the revision before it serves (docs/adr/0064-raised-revisions.md).
type rollback struct {
	forced atomic.Uint32 // the newest known epoch that began with a checkpoint chosen by operators
	keep   atomic.Bool   // see KeepRevisions
	served atomic.Bool   // a barrier has completed
}

// note is called with each configuration, and reports whether it began with a rollback.
func (r *rollback) note(c config.Cluster) bool {
	switch {
	case c.ApplicationVersion == 0: // which cannot raise the revision
		r.forced.Store(0)
	case c.Survivors != [32]byte{}:
		r.forced.Store(c.Epoch)
		return true
	}
	return false
}

// noteRollback raises the revision of a running frontend's store at once: its watchers need no barrier.
func (s *Store) noteRollback(c config.Cluster) {
	if s.rollback.note(c) && s.rollback.served.Load() {
		go func() { _ = s.Barrier(s.life) }() // if it fails, the next barrier tries again
	}
}

// raiseIfRolledBack follows each barrier, and precedes each etcd request.
func (s *Store) raiseIfRolledBack(ctx context.Context) error {
	for s.store.RolledBack(s.rollback.forced.Load()) {
		mode := store.RaiseIfRolledBack
		if s.rollback.keep.Load() {
			mode = store.RaiseNever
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
	if !s.rollback.served.Load() {
		s.rollback.served.Store(true)
	}
	return nil
}

func (s *Store) raise(ctx context.Context, mode store.RaiseMode) error {
	if lead := s.OrderedLead(); lead > clockTolerance && mode != store.RaiseNever {
		s.cfg.Log.Warn("raising the revision to a clock that is behind ordered time; if this clock is wrong, correct it "+
			"and run prime-etcd bump-revision", "behind", lead.Round(time.Second))
	}
	_, err := s.execute(ctx, store.Raise(mode, s.rollback.forced.Load(), s.clock.wall()), ordinary)
	return err
}

// BumpRevision raises the revision and marks it compacted, so that all watchers list again.
func (s *Store) BumpRevision(ctx context.Context) error { return s.raise(ctx, store.RaiseAlways) }

// KeepRevisions makes the first barrier after a restore accept the backup's revisions and history, for all frontends.
func (s *Store) KeepRevisions() { s.rollback.keep.Store(true) }
