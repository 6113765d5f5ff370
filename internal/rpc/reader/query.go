package reader

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"fmt"
	"time"

	"github.com/primebft/prime/api"
	"github.com/primebft/prime/internal/apply/delivery"
)

// queryTurn is how long queries may delay the next batch. One query is answered in any case.
const queryTurn = time.Millisecond

// query is a read whose barrier has passed.
type query struct {
	key     [32]byte // the follower's
	payload []byte
	since   lineage              // before the barrier
	answer  chan delivery.Answer // buffered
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
	for {
		since, limit := f.current()
		if err := delivery.CheckQuery(payload, limit); err != nil {
			return api.Answer{}, err
		}
		if err := f.Barrier(ctx); err != nil {
			return api.Answer{}, err
		}
		a, err := f.hand(ctx, query{key, bytes.Clone(payload), since, make(chan delivery.Answer, 1)})
		if err != nil {
			return api.Answer{}, err
		}
		if a.Final() {
			return a.Public(since.epoch)
		}
		wait(ctx, leastPause)
	}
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
	a, defect, err := f.adapter.Query(q.key, q.payload, applied, q.since.version)
	if defect != nil && !f.panicked {
		f.panicked = true
		f.o.Log.Error("the application panicked in a query, which is left unanswered; this is logged once",
			"error", defect.What, "stack", string(defect.Stack))
	}
	a.Result = bytes.Clone(a.Result)
	q.answer <- a
	return err
}
