package verified

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	etcderrors "go.etcd.io/etcd/server/v3/etcdserver/errors"

	"github.com/primebft/prime/cmd/prime-etcd/internal/store"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/rpc/operator"
)

// Limits of fetching one past reconfiguration.
const (
	changeAttempts = 3
	changeTimeout  = 10 * time.Second
	changePause    = 5 * time.Second // between attempts
)

// rollback is what a frontend knows about restores and forced reconfigurations. Both discard revisions that clients
// may have seen, so the frontend raises the revision before it serves (docs/adr/0064-raised-revisions.md).
type rollback struct {
	forced atomic.Uint32 // the newest known epoch that began with a checkpoint chosen by operators
	newest atomic.Uint32 // the newest epoch that forced accounts for; 0 in store version 0
	keep   atomic.Bool   // see KeepRevisions
	served atomic.Bool   // a barrier has completed

	searched chan struct{} // closed when forced also accounts for the epochs before the frontend's first
	wake     chan struct{} // makes checkEpochs check the newest epoch
}

// note is called with the frontend's first configuration, and with each later one.
func (r *rollback) note(c config.Cluster) {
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

func (r *rollback) signal() {
	select {
	case r.wake <- struct{}{}:
	default:
	}
}

// checkEpochs searches the epochs before the frontend's first for a rollback. It then handles each new epoch at once,
// because watchers take no barrier, and records the result in the store, so that later starts need not search.
func (s *Store) checkEpochs() {
	r := &s.rollback
	if s.follower.Barrier(s.life) != nil { // the copy has ended
		return
	}
	if checked, known := s.store.CheckedEpoch(); known {
		forced := lastForced(checked, s.cfg.Cluster.Epoch, s.fetchChange, s.cfg.Log)
		r.forced.CompareAndSwap(0, forced) // any other value is a later epoch
	}
	if s.life.Err() != nil {
		return
	}
	close(r.searched)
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

// lastForced returns the newest epoch after checked and before first that began with a forced reconfiguration, or 0.
// An epoch whose reconfiguration cannot be fetched counts as forced.
func lastForced(checked, first uint32, fetch func(epoch uint32) (*reconfig.Document, error), log *slog.Logger) uint32 {
	for epoch := max(first, 1) - 1; epoch > max(checked, 1); epoch-- {
		switch d, err := fetch(epoch); {
		case err != nil:
			return epoch
		case d == nil:
			log.Warn("assuming that a reconfiguration has discarded writes: no frontend has seen it, and fewer than "+
				"f+1 replicas provide it; watchers must list again", "epoch", epoch)
			return epoch
		case d.Change.Survivors != nil:
			return epoch
		}
	}
	return 0
}

// fetchChange returns the reconfiguration that began an epoch, or nil if f+1 replicas do not attest to one although a
// quorum answers. It fails only when the copy has ended.
func (s *Store) fetchChange(epoch uint32) (*reconfig.Document, error) {
	return retryChange(func() (*reconfig.Document, turnout) {
		running := s.Status().Cluster
		d, answers := askChange(s.life, &running, s.cfg.Key, epoch)
		if d == nil && answers == tooFew && s.life.Err() == nil {
			s.cfg.Log.Warn("cannot check a past reconfiguration: fewer than a quorum of replicas answer on new "+
				"connections; retrying before serving", "epoch", epoch)
		}
		return d, answers
	}, func() error {
		select {
		case <-time.After(changePause):
			return nil
		case <-s.life.Done():
			return context.Cause(s.life)
		}
	})
}

// turnout is how many replicas have answered a request for a reconfiguration, with or without one.
type turnout int

const (
	tooFew turnout = iota
	aQuorum
	allReplicas
)

// retryChange repeats ask until it returns a reconfiguration, or the answers show that too few replicas have one.
// Giving up erases the store's history, so an attempt that too few replicas answer does not count.
func retryChange(ask func() (*reconfig.Document, turnout), pause func() error) (*reconfig.Document, error) {
	for attempts := 0; ; {
		d, answers := ask()
		if answers == aQuorum {
			attempts++
		}
		if d != nil || answers == allReplicas || attempts == changeAttempts {
			return d, nil
		}
		if err := pause(); err != nil {
			return nil, err
		}
	}
}

// askChange returns the reconfiguration that began an epoch if f+1 replicas attest to it, and otherwise how many
// replicas have answered.
func askChange(ctx context.Context, c *config.Cluster, key ed25519.PrivateKey,
	epoch uint32) (*reconfig.Document, turnout) {
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	var mu sync.Mutex
	answers, documents := 0, map[[32]byte]*reconfig.Document{}
	agreed, ok := operator.Agree(ctx, operator.Replicas(c), c.F+1, key,
		func(ctx context.Context, replica *operator.Conn) (digest [32]byte, has bool) {
			chain, err := replica.Next(ctx, epoch-1)
			if err != nil {
				return digest, false
			}
			mu.Lock()
			defer mu.Unlock()
			if answers++; len(chain) == 0 || chain[0].Change.Epoch != epoch {
				return digest, false
			}
			digest = chain[0].Digest()
			documents[digest] = chain[0]
			return digest, true
		})
	switch sizes, err := c.Group(); {
	case ok:
		return documents[agreed], tooFew
	case answers == len(c.Replicas):
		return nil, allReplicas
	case err == nil && answers >= sizes.Quorum():
		return nil, aQuorum
	}
	return nil, tooFew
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
	if !s.rollback.served.Load() && !s.rollback.served.Swap(true) {
		s.rollback.signal()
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
