package front

import (
	"context"
	"errors"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/storage/mvcc"

	"github.com/primebft/prime/internal/sys/chans"
)

// Compaction is how much history automatic compaction keeps. Set at most one field. The zero value disables it.
type Compaction struct {
	Period    time.Duration // keep the revisions of this period
	Revisions int64         // keep this number of revisions
}

// interval is the time between compactions, as in etcd.
func (c Compaction) interval() time.Duration {
	if c.Period > 0 {
		return min(c.Period, time.Hour)
	}
	return 5 * time.Minute
}

// compactor decides when this frontend compacts, and at which revision.
type compactor struct {
	Compaction
	samples []revisionAt // oldest first; only the first may be older than the period
	turn    time.Time    // of the last turn; at first, when the frontend started
	target  int64        // of the last turn
	seen    int64        // the store's compaction revision after the last turn
}

// revisionAt is a revision that the store had reached at a time.
type revisionAt struct {
	revision int64
	at       time.Time
}

// next returns the revision to compact at now, or 0. The caller reports success with done.
func (c *compactor) next(now time.Time, revision, compacted int64) int64 {
	target := revision - c.Revisions
	if c.Period > 0 {
		if n := len(c.samples); n == 0 || c.samples[n-1].revision != revision {
			c.samples = append(c.samples, revisionAt{revision, now})
		}
		for len(c.samples) > 1 && now.Sub(c.samples[1].at) >= c.Period {
			c.samples = c.samples[1:]
		}
		if target = c.samples[0].revision; now.Sub(c.samples[0].at) < c.Period {
			return 0
		}
	}
	if now.Sub(c.turn) < c.interval() || target <= max(compacted, 1) {
		return 0
	}
	// Each compaction visits every key. If another frontend keeps up with this one's schedule, this one skips its turn.
	if compacted != c.seen && compacted >= c.target {
		c.done(now, target, compacted)
		return 0
	}
	return target
}

// done ends a turn, after which the store is compacted at a revision.
func (c *compactor) done(now time.Time, target, compacted int64) {
	c.turn, c.target, c.seen = now, target, compacted
}

// compactAutomatically compacts on schedule until the frontend is closed.
func (s *Server) compactAutomatically() {
	if s.o.Compaction == (Compaction{}) {
		return
	}
	select {
	case <-s.upkeep.serving:
	case <-s.life.Done():
		return
	}
	c := compactor{Compaction: s.o.Compaction, turn: time.Now(), seen: s.store.View().KV.FirstRev()}
	for running := true; running; running = chans.Sleep(s.life, max(c.interval()/10, 10*time.Millisecond)) == nil {
		kv := s.store.View().KV
		revision, compacted := kv.Rev(), kv.FirstRev() // before the clock is read: a sample must not look too old
		now := time.Now()
		target := c.next(now, revision, compacted)
		if target == 0 {
			continue
		}
		if err := s.compact(target); err == nil {
			c.done(now, target, target)
			s.o.Log.Info("compacted the history", "revision", target)
		} else if s.life.Err() == nil && !errors.Is(err, mvcc.ErrCompacted) { // another frontend was first
			s.refusals.log("compaction", "automatic compaction failed and will be retried: if this continues, check "+
				"the cluster with `prime status` and `etcdctl alarm list`", "revision", target, "error", err)
		}
	}
}

// compact orders a compaction as the user root, which exists and has the root role whenever authentication is enabled.
func (s *Server) compact(revision int64) error {
	ctx, cancel := context.WithTimeout(s.life, s.store.Stretch(s.limits.request))
	defer cancel()
	_, err := s.store.Do(ctx, &pb.InternalRaftRequest{Header: &pb.RequestHeader{Username: "root"},
		Compaction: &pb.CompactionRequest{Revision: revision}})
	return err
}
