package checkpoints

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/apply/history"
	"github.com/primebft/prime/internal/engine/keeper"
	"github.com/primebft/prime/internal/state/snapshot"
	"github.com/primebft/prime/internal/state/transfer"
	"github.com/primebft/prime/internal/sys/chans"
	"github.com/primebft/prime/internal/sys/health"
	"github.com/primebft/prime/internal/sys/vfs"
)

// OpenHistory opens the history of an application without snapshots (docs/spec/checkpoints.md). It waits for the
// disk, and must precede Run.
func (s *Service) OpenHistory(a app.Application) (err error) {
	cfg := &s.o.Config
	outlives := delivery.Outlives(a, cfg.Cluster.ApplicationVersion)
	switch {
	case s.durable() && !outlives:
		s.history, err = history.Open(history.Options{Path: s.historyPath(), Owner: storeOptions(*cfg).Owner,
			MaxBytes: int64(cfg.Node.Storage.MaxBytes), Through: s.stats.Last})
	case s.Has(s.o.Began) && (!outlives || delivery.IsProcess(a)):
		// A peer without snapshots can join only with the epoch's first checkpoint, and f+1 replicas must report it.
		var content delivery.Content
		if content, err = ContentAt(s.store, s.o.Began); content == delivery.History {
			s.keeper.KeepBase(s.o.Began)
		} else if errors.Is(err, snapshot.ErrDamaged) { // the store has removed it
			err = nil
		}
	}
	return err
}

// historyName begins the name of a history file, and the epoch follows. Releases 2 to 4 delete a file of just this
// name at every start, which would destroy the only copy of the records during a downgrade.
const historyName = "history"

func (s *Service) historyPath() string {
	return filepath.Join(s.o.Config.Dir, fmt.Sprintf("%s-%d", historyName, s.o.Config.Cluster.Epoch))
}

// removeOldHistories removes the history files of earlier epochs and releases.
func (s *Service) removeOldHistories() {
	entries, err := vfs.ReadDir(s.o.Config.Dir)
	for _, e := range entries {
		number, ok := strings.CutPrefix(e.Name(), historyName+"-")
		epoch, invalid := strconv.ParseUint(number, 10, 32)
		if e.Name() == historyName || ok && invalid == nil && uint32(epoch) < s.o.Config.Cluster.Epoch {
			err = errors.Join(err, vfs.Remove(filepath.Join(s.o.Config.Dir, e.Name())))
		}
	}
	if err != nil {
		s.o.Log.Warn("cannot remove the history of an earlier epoch; it is no longer needed", "error", err)
	}
}

// syncHistory must succeed before a checkpoint is stored or reported, because the log may then be truncated there.
func (s *Service) syncHistory() (err error) {
	if s.history != nil {
		if err = s.history.Sync(); err != nil {
			s.o.Fail(err)
		}
	}
	return err
}

// watchHistory raises a health warning once the history has used half of its limit.
func (s *Service) watchHistory() {
	limit := int64(s.o.Config.Node.Storage.MaxBytes)
	if s.history == nil || limit == 0 || s.history.Size() < limit/2 {
		s.o.Troubles.End(health.History)
		return
	}
	s.o.Troubles.Begin(health.History, fmt.Sprintf("the application has no snapshots, so all its records are kept; they "+
		"take %d%% of storage.max_bytes, and the replica stops at the limit; add snapshots (app.LateSnapshotter), or "+
		"raise the limit", 100*s.history.Size()/limit))
}

// attachHistory makes all records up to a checkpoint its content, if they are stored here.
func (s *Service) attachHistory(c *delivery.Checkpoint) {
	ordinal, version := c.Due.State.Ordinal, s.o.Config.Cluster.ApplicationVersion
	if s.history == nil || !s.history.Covers(ordinal) || c.Due.State.Begins != 0 || ordinal == s.history.Base() {
		return
	}
	// A follower without snapshots starts at the first record. Once that no longer fits, a second pass is not worth it.
	c.Bytes = s.history.Size()
	c.Due.Content, c.Refill = delivery.History, s.history.Size() <= int64(s.o.Config.Node.Queues.WatchBytes)
	c.Open = func() (io.ReadCloser, error) {
		if s.history.Base() == 0 {
			return io.NopCloser(s.history.Through(ordinal, version, c.Due.Digest)), nil
		}
		base, err := s.load(s.history.Base())
		if err != nil {
			return nil, err
		}
		defer base.Release() // it is pinned for the rest of the epoch
		if base.Open == nil {
			return nil, errors.New("the initial checkpoint of the epoch has no records")
		}
		earlier, err := base.Open()
		return struct {
			io.Reader
			io.Closer
		}{s.history.Through(ordinal, version, c.Due.Digest, earlier), earlier}, err
	}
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
		ordinal == cmp.Or(s.history.Base(), s.o.Began, ordinal)
}

// refetch replaces that checkpoint.
func (s *Service) refetch(ordinal uint64) error {
	s.o.Log.Warn("the initial checkpoint of the epoch is missing or corrupt; fetching it from other replicas",
		"ordinal", ordinal)
	defer s.fetchFirst(transfer.Target{})
	for !s.Has(ordinal) {
		if t, ok := s.o.Newest(s.ctx); ok && t.Ordinal != ordinal {
			return errors.New("the other replicas do not have the checkpoint either")
		} else if ok {
			s.fetchFirst(t)
		}
		if chans.Sleep(s.ctx, keeper.RetryInterval) != nil {
			return s.ctx.Err()
		}
	}
	return nil
}

// fetchFirst has a checkpoint fetched before any other, or withdraws that request.
func (s *Service) fetchFirst(t transfer.Target) {
	s.step(func(*keeper.Keeper) { s.lost = t })
	s.Replanned()
}
