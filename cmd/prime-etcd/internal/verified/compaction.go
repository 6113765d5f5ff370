package verified

import (
	"context"
	"time"

	etcderrors "go.etcd.io/etcd/server/v3/etcdserver/errors"

	"github.com/primebft/prime/cmd/prime-etcd/internal/store"
)

// driveCompactions orders empty updates while a compaction is in progress and no others arrive. A compaction takes its
// steps only after updates, and replicas do not write.
func (s *Store) driveCompactions() {
	for {
		select {
		case <-s.store.CompactionBegan():
		case <-s.life.Done():
			return
		}
		for s.store.Compacting() {
			before := s.store.Time()
			if !s.pause(s.life, store.CompactionPause) {
				return
			}
			if s.store.Time() == before && s.Serving(s.life) && s.store.Compacting() {
				s.sender.tick(s.life)
			}
		}
	}
}

// AwaitCompaction returns when the entries that have been compacted so far are removed from the copy.
func (s *Store) AwaitCompaction(ctx context.Context) error {
	for revision := s.View().KV.FirstRev(); !s.store.Compacted(revision); {
		if s.pause(ctx, store.CompactionPause) {
			continue
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		return etcderrors.ErrStopped
	}
	return nil
}

// pause waits for a time, and reports whether ctx and the copy are still active.
func (s *Store) pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
	case <-s.life.Done():
	}
	return false
}
