package checkpoints

import (
	"errors"
	"path/filepath"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/apply/history"
	"github.com/primebft/prime/internal/engine/keeper"
	"github.com/primebft/prime/internal/state/snapshot"
	"github.com/primebft/prime/internal/state/transfer"
)

// OpenHistory opens the history of an application without snapshots (docs/adr/0030-histories.md). It waits for the
// disk, and must precede Run.
func (s *Service) OpenHistory(a app.Application) (err error) {
	cfg := &s.o.Config
	outlives := delivery.Outlives(a, cfg.Cluster.ApplicationVersion)
	if s.durable() {
		o := history.Options{Path: filepath.Join(cfg.Dir, "history"), MaxBytes: int64(cfg.Node.Storage.MaxBytes)}
		if outlives {
			err = history.Remove(o)
		} else {
			s.history, err = history.Create(o)
		}
	}
	if s.history == nil && (!outlives || delivery.IsProcess(a)) {
		// A peer without snapshots can join only with the epoch's first checkpoint, and f+1 replicas must report it.
		if content, _ := ContentAt(s.store, s.o.Began); content == delivery.History {
			s.keeper.KeepBase(s.o.Began)
		}
	}
	return err
}

// History returns the file that OpenHistory has opened, or nil.
func (s *Service) History() *history.File { return s.history }

// Base returns the stored checkpoint with the records of earlier epochs; zero if there is none.
func (s *Service) Base() transfer.Target {
	if s.history != nil {
		return s.At(s.history.Base())
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.At(s.keeper.Base())
}

// canRefetch reports whether a checkpoint may be the one with the records of earlier epochs, which all peers keep.
func (s *Service) canRefetch(ordinal uint64) bool {
	return s.history != nil && s.o.Newest != nil && s.o.Config.Cluster.Epoch > s.o.First &&
		(s.o.Began == 0 || s.o.Began == ordinal)
}

// refetch replaces that checkpoint.
func (s *Service) refetch(ordinal uint64) (*snapshot.Checkpoint, error) {
	s.o.Log.Warn("the initial checkpoint of the epoch is missing or corrupt; fetching it from other replicas",
		"ordinal", ordinal)
	defer s.step(func(k *keeper.Keeper) { k.Withdraw(keeper.History) })
	for !s.Has(ordinal) {
		if t, ok := s.o.Newest(s.ctx); ok && t.Ordinal != ordinal {
			return nil, errors.New("the other replicas do not have the checkpoint either")
		} else if ok {
			s.step(func(k *keeper.Keeper) { k.Request(keeper.History, t) })
		}
		if !s.pause(keeper.RetryInterval) {
			return nil, s.ctx.Err()
		}
	}
	return s.store.Get(ordinal)
}
