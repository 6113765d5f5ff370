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
	history, err := r.sinceLoss.await(ctx, status.Rollback.Epoch)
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

// epochSearch runs one search of past epochs in the background, because it can take longer than any request may: an
// epoch counts as unknown only after 30 s if a replica is down.
type epochSearch struct {
	after   chan uint32   // starts the search
	done    chan struct{} // closed when history and err are set
	history []succession.Past
	err     error
}

func newEpochSearch() *epochSearch {
	return &epochSearch{after: make(chan uint32, 1), done: make(chan struct{})}
}

// run calls search after the first call of await.
func (e *epochSearch) run(ctx context.Context, search func(context.Context, uint32) ([]succession.Past, error)) {
	defer close(e.done)
	select {
	case epoch := <-e.after:
		e.history, e.err = search(ctx, epoch)
	case <-ctx.Done():
		e.err = context.Cause(ctx)
	}
}

// await returns the epochs after the given one, which must be the same in all calls.
func (e *epochSearch) await(ctx context.Context, epoch uint32) ([]succession.Past, error) {
	select {
	case e.after <- epoch:
	default:
	}
	select {
	case <-e.done:
		return e.history, e.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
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

// discardedByOperators reports whether one of the epochs is known to have discarded an ordinal. The store then records
// whether a raise is due, and operators may have declined it. An unknown epoch may have been checked as ordinary.
func discardedByOperators(history []succession.Past, ordinal uint64) bool {
	return slices.ContainsFunc(history, func(p succession.Past) bool {
		return p.Kind != succession.Unknown && p.Kept() < ordinal
	})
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
