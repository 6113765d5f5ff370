package reader

import (
	"bytes"
	"cmp"
	"context"
	"crypto/ed25519"
	"fmt"
	"math"
	"time"

	"github.com/primebft/prime/api"
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/sys/errkind"
)

// queryTurn is how long queries may delay the next batch. One query is answered in any case.
const queryTurn = time.Millisecond

// A query waits for the first record of an application version, which the replicas order when its epoch begins.
const (
	migrationDoubt    = time.Second     // then the follower asks whether the version is older than the epoch
	migrationPatience = 5 * time.Second // then the query fails
)

// query is a read whose barrier has passed.
type query struct {
	key     [32]byte // the follower's
	payload []byte
	since   lineage              // before the barrier
	answer  chan delivery.Answer // buffered
	// migrated says that the previous epoch had the same application version.
	migrated bool
}

// lineage identifies a period in which the application's state only advances, within one epoch.
type lineage struct {
	epoch   uint32
	version int // of the application in that epoch
	rewinds uint64
}

// current returns the present lineage, and the limit for payloads.
func (f *Follower) current() (l lineage, limit int) {
	f.Session.mu.Lock()
	defer f.Session.mu.Unlock()
	c := &f.epoch.cluster
	return lineage{c.Epoch, c.ApplicationVersion, f.rewinds}, c.Limits.UpdateBytes
}

// Query takes a barrier, and has the goroutine of run ask the application. It starts over if the epoch has changed or
// the application has lost its state in between.
func (f *Follower) Query(ctx context.Context, payload []byte) (api.Answer, error) {
	if f.o.Stateless {
		return api.Answer{}, fmt.Errorf("%w: a stateless follower has no copy of the state; unset Config.Stateless",
			api.ErrQueriesUnsupported)
	}
	key := [32]byte(f.o.Key.Public().(ed25519.PublicKey))
	var held time.Time // since when the application has been unmigrated
	for {
		since, limit := f.current()
		if err := delivery.CheckQuery(payload, limit); err != nil {
			return api.Answer{}, err
		}
		if err := f.Barrier(ctx); err != nil {
			return api.Answer{}, err
		}
		migrated := !held.IsZero() && time.Since(held) >= migrationDoubt && f.keptVersion(ctx, since)
		a, err := f.hand(ctx, query{key, bytes.Clone(payload), since, make(chan delivery.Answer, 1), migrated})
		if err != nil {
			return api.Answer{}, err
		}
		switch {
		case a.Final():
			return a.Public(since.epoch)
		case a.Outcome != delivery.Unmigrated:
			held = time.Time{}
		case held.IsZero():
			held = time.Now()
		case time.Since(held) >= migrationPatience:
			return api.Answer{}, errkind.Mark(fmt.Errorf("cannot answer the query: the cluster has ordered nothing in "+
				"application version %d, so the application has not migrated; retry, or submit any update", since.version),
				context.DeadlineExceeded)
		}
		wait(ctx, max(leastPause, min(time.Since(cmp.Or(held, time.Now())), migrationDoubt)/4))
	}
}

// keptVersion reports whether an epoch continues one with the same application version. That one has at least the
// ordinal of its reconfiguration.
func (f *Follower) keptVersion(ctx context.Context, l lineage) bool {
	if l.epoch <= 1 {
		return false
	}
	past, err := f.search().History(ctx, l.epoch-1, l.epoch)
	return err == nil && past[0].ApplicationVersion == l.version && past[1].Kept() == math.MaxUint64
}

// hand passes a query to the goroutine of run, and waits for the answer.
func (f *Follower) hand(ctx context.Context, q query) (none delivery.Answer, err error) {
	for queue := f.queries; ; queue = nil {
		select {
		case queue <- q:
		case a := <-q.answer:
			return a, nil
		case <-f.Done():
			return none, f.Err()
		case <-ctx.Done():
			return none, fmt.Errorf("the application has not answered the query: %w", ctx.Err())
		}
	}
}

// answerWaiting gives the waiting queries their turn. An error means that the application has failed.
func (f *Follower) answerWaiting() error {
	for began := time.Now(); ; {
		select {
		case q := <-f.queries:
			if err := f.answer(q); err != nil || time.Since(began) >= queryTurn {
				return err
			}
		default:
			return nil
		}
	}
}

// answer asks the application, unless the query's barrier no longer applies to its state.
func (f *Follower) answer(q query) error {
	if now, _ := f.current(); now != q.since || f.restarted.Load() || f.Err() != nil {
		q.answer <- delivery.Answer{Outcome: delivery.NotYet}
		return nil
	}
	// The barrier began and ended in this epoch, so the application has all records of the earlier ones. The checkpoint
	// that ended the last of them is of the state before the application switches to this epoch's version.
	applied := f.applied.Load()
	if f.lastEpoch != q.since.epoch {
		f.capture(applied)
		f.lastEpoch = 0
	}
	if q.migrated {
		f.adapter.NoteMigrated(q.since.version)
	}
	a, defect, err := f.adapter.Query(q.key, q.payload, applied, q.since.version)
	if defect != nil && !f.panicked {
		f.panicked = true
		f.o.Log.Error("the application panicked in a query, whose caller gets an error; this is logged once",
			"error", defect.What, "stack", string(defect.Stack))
	}
	a.Result = bytes.Clone(a.Result)
	q.answer <- a
	return err
}
