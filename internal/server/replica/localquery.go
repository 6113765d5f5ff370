package replica

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/primebft/prime/api"
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/server/node"
)

// Query is prime.Replica.Query.
func (r *Replica) Query(ctx context.Context, payload []byte) (api.Answer, error) {
	if err := delivery.CheckQuery(payload, r.epoch.Load().cfg.Cluster.Limits.UpdateBytes); err != nil {
		return api.Answer{}, err
	}
	payload = bytes.Clone(payload) // the query may stay queued after ctx has ended
	for {
		t := r.epoch.Load()
		if err := r.Barrier(ctx); err != nil {
			return api.Answer{}, err
		}
		if r.epoch.Load() != t { // the barrier may have passed in a later epoch
			continue
		}
		// The node also waits for its own read index, which covers a state that was replaced since the barrier.
		applied, _ := t.node.Applied()
		answers := make(chan delivery.Answer, 1)
		self, _ := t.cfg.Cluster.Replica(t.cfg.Node.ID)
		query := delivery.Query{Caller: [32]byte(self.Permanent()), From: applied, Payload: payload, Patient: true,
			KeepsPlace: keepsPlace(ctx)}
		t.node.Query(query, func(_ uint64, _ bool, a delivery.Answer) {
			a.Result = bytes.Clone(a.Result)
			answers <- a
		})
		for retry := (<-chan time.Time)(nil); answers != nil; {
			select {
			case a := <-answers:
				if a.Final() {
					return a.Public(t.cfg.Cluster.Epoch)
				}
				retry = time.After(readyPoll)
			case <-retry:
				answers = nil
			case <-r.ended:
				return api.Answer{}, errors.Join(node.ErrClosed, r.Err())
			case <-ctx.Done():
				return api.Answer{}, fmt.Errorf("the application has not answered the query: %w", ctx.Err())
			}
		}
	}
}

// keepsPlace lets a query keep its place for half of its remaining time. With all of that time, a lasting overload
// would answer only queries whose callers are about to give up.
func keepsPlace(ctx context.Context) func() bool {
	began := time.Now()
	return func() bool {
		deadline, limited := ctx.Deadline()
		return ctx.Err() == nil && (!limited || time.Since(began) < time.Until(deadline))
	}
}
