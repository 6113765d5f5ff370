package verified

import (
	"context"
	"errors"
	"fmt"
	"slices"

	etcderrors "go.etcd.io/etcd/server/v3/etcdserver/errors"

	"github.com/primebft/prime/cmd/prime-etcd/internal/store"
	"github.com/primebft/prime/follow"
	"github.com/primebft/prime/internal/conf/succession"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/sys/chans"
)

// If all replicas return to copies of their directories, neither the cluster ID nor the epoch shows it. Only the
// position that the frontend's follower saved in an earlier run does.

var errCannotRaise = fmt.Errorf("store version 0 has no such request, so watchers would miss writes; upgrade all "+
	"replicas and frontends and run prime change application_version=%d, or restart all clients that watch and run "+
	"prime-etcd bump-revision --skip in this frontend's directory", store.NewestVersion)

// raiseIfPositionLost raises the revision if the cluster has discarded the saved position, and only then lets the
// follower replace that. A barrier must have passed, and a raise for a forced reconfiguration must have been made.
func (s *Store) raiseIfPositionLost(ctx context.Context) error {
	r := &s.rollback
	if r.positionChecked.Load() {
		return nil
	}
	select {
	case r.checking <- struct{}{}:
		defer func() { <-r.checking }()
	case <-ctx.Done():
		return ctx.Err()
	}
	status := s.Status()
	if r.positionChecked.Load() || status.Rollback == nil {
		r.positionChecked.Store(true)
		return nil
	}
	history, err := s.epochsSince(ctx, status.Rollback.Epoch)
	switch {
	case err != nil:
		return err
	case discardedByOperators(history, status.Rollback.Ordinal):
	case r.keep.Load() > status.Cluster.Epoch: // bump-revision --skip
		r.kept.Store(true)
	default:
		if err := s.raiseAfter(ctx, status.Rollback); err != nil {
			return err
		}
	}
	s.follower.AcknowledgeRollback()
	r.positionChecked.Store(true)
	return nil
}

// epochsSince returns the epochs after the given one, and retries until a quorum has answered.
func (s *Store) epochsSince(ctx context.Context, epoch uint32) ([]succession.Past, error) {
	for {
		search := succession.Search{Dialer: operator.Dialer{Key: s.cfg.Key}, Anchor: s.Status().Cluster}
		history, err := search.History(ctx, epoch+1, search.Anchor.Epoch)
		if err == nil {
			return history, nil
		}
		if ctx.Err() == nil {
			s.cfg.Log.Warn("cannot check past reconfigurations; retrying before serving", "error", err)
		}
		if err := chans.Sleep(ctx, historyPause); err != nil {
			return nil, err
		}
		if err := s.follower.Barrier(ctx); err != nil { // it fails if the copy has ended
			return nil, err
		}
	}
}

// discardedByOperators reports whether one of the epochs is forced and has discarded an ordinal, or is unknown. The
// store then records whether a raise is due, and operators may have declined it.
func discardedByOperators(history []succession.Past, ordinal uint64) bool {
	return slices.ContainsFunc(history, func(p succession.Past) bool { return p.Kept() < ordinal })
}

// raiseAfter raises the revision, unless another frontend has done so since the time of a discarded position.
func (s *Store) raiseAfter(ctx context.Context, lost *follow.Position) error {
	for {
		err := s.follower.Barrier(ctx) // the outcome of the previous attempt is unknown
		if err == nil {
			err = s.tryRaiseAfter(ctx, lost)
		}
		switch {
		case err == nil:
			return nil
		case ctx.Err() != nil:
			return ctx.Err()
		case !errors.Is(err, etcderrors.ErrTimeout):
			return fmt.Errorf("cannot raise the revision after the cluster has rolled back ordinal %d: %w", lost.Ordinal,
				err)
		}
	}
}

func (s *Store) tryRaiseAfter(ctx context.Context, lost *follow.Position) error {
	version := s.Status().Cluster.ApplicationVersion
	if version == 0 {
		return errCannotRaise
	}
	raised := func() bool { return s.store.RaisedSince(lost.Time, s.clock.wall()) }
	if raised() {
		return nil
	}
	err := s.checkClock(ctx, raiseOverride)
	if err == nil {
		err = s.checkRevision(s.View().KV.Rev(), raiseOverride)
	}
	if raised() { // by another frontend, meanwhile
		return nil
	} else if err != nil {
		return err
	}
	request := store.RaiseUnlessSince(lost.Time, s.clock.wall())
	if version < 3 {
		request = store.Raise(store.RaiseAlways, 0, s.clock.wall())
	}
	_, err = s.execute(ctx, request, ordinary)
	return err
}

// ServeNoClients leaves the raise for a discarded position to a later run, because an import needs a store that has not
// been raised. Call it before the first barrier.
func (s *Store) ServeNoClients() { s.rollback.positionChecked.Store(true) }
