package prime

import (
	"bytes"
	"context"

	"github.com/primebft/prime/api"
)

// Query is a linearizable read from this replica's [app.Querier], provided that this replica is correct. It takes a
// [Replica.Barrier], and then has the goroutine that calls Deliver call the application's Query, so the application
// needs no lock. It orders nothing, and waits while the replica is behind or has no quorum. Only ctx limits the wait.
// An [app.CallerQuerier] gets the key with which the replica submits.
//
// The error is [api.ErrNoQuery], [api.ErrQueryFailed], [api.ErrQueriesUnsupported], [ErrOversized], or one of
// Barrier's. Retrying is always safe.
func (r *Replica) Query(ctx context.Context, payload []byte) (api.Answer, error) {
	return r.running.Query(ctx, payload)
}

// Conn returns the replica's Submit, Resume and Query as the interface that followers and clients also offer.
func (r *Replica) Conn() api.Conn { return conn{r} }

type conn struct{ r *Replica }

func (c conn) Submit(ctx context.Context, payload []byte) (api.Result, error) {
	return apiResult(c.r.Submit(ctx, payload))
}

func (c conn) Resume(ctx context.Context, seq uint64, payload []byte) (api.Result, error) {
	return apiResult(c.r.Resume(ctx, seq, payload))
}

func (c conn) Query(ctx context.Context, payload []byte) (api.Answer, error) {
	return c.r.Query(ctx, payload)
}

// apiResult copies the value, which the replica also keeps for clients that retry.
func apiResult(r Result, err error) (api.Result, error) {
	return api.Result{Epoch: r.Epoch, Ordinal: r.Ordinal, Index: r.Index, Seq: r.Seq, Value: bytes.Clone(r.Result)}, err
}
