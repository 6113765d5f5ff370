package follow

import (
	"context"

	"github.com/primebft/prime/api"
	"github.com/primebft/prime/client"
)

// Conn returns the follower's Submit, Resume and Query as the interface that replicas and clients also offer.
//
// Its Submit and Resume succeed as soon as the update has a result, without waiting for the local application, so an
// error never hides an executed update's result. A later Query sees the update in any case.
func (f *Follower) Conn() api.Conn { return conn{f} }

type conn struct{ f *Follower }

func (c conn) Submit(ctx context.Context, payload []byte) (api.Result, error) {
	remote, err := c.f.dial(ctx)
	if err != nil {
		return api.Result{}, err
	}
	return remote.Conn().Submit(ctx, payload)
}

func (c conn) Resume(ctx context.Context, seq uint64, payload []byte) (api.Result, error) {
	remote, err := c.f.dial(ctx)
	if err != nil {
		return api.Result{}, err
	}
	return remote.Conn().Resume(ctx, seq, payload)
}

func (c conn) Query(ctx context.Context, payload []byte) (api.Answer, error) {
	return c.f.Query(ctx, payload)
}

// Query is a linearizable read from the follower's own [app.Querier]. It takes a [Follower.Barrier], and then has the
// goroutine that calls Deliver call the application's Query, so the application needs no lock. An
// [app.CallerQuerier] gets the public key of Config.Key.
//
// The error is [api.ErrNoQuery], [api.ErrQueryFailed], [api.ErrQueriesUnsupported], [api.ErrOversized], or that of Err
// or ctx. It is [context.DeadlineExceeded] if a new application version has had no record for 5 seconds. Retrying is
// always safe.
func (f *Follower) Query(ctx context.Context, payload []byte) (api.Answer, error) {
	return f.running.Query(ctx, payload)
}

// Resume retries an update whose outcome is unknown, as [client.Client.Resume] does, and waits like [Follower.Submit].
// Pass the original payload, and the number from [api.OutcomeUnknownError] or [client.Noted].
func (f *Follower) Resume(ctx context.Context, number uint64, payload []byte,
	opts ...client.Option) (client.Result, error) {
	c, err := f.dial(ctx)
	if err != nil {
		return client.Result{}, err
	}
	p, err := c.Resume(ctx, number, payload, opts...)
	if err != nil {
		return client.Result{}, err
	}
	result, err := p.Result()
	if err != nil {
		return result, err
	}
	return result, f.applied(ctx, result)
}

// applied waits until the application has an executed update. A bare error would mean that it was not executed.
func (f *Follower) applied(ctx context.Context, r client.Result) error {
	if err := f.running.Reach(ctx, r.Epoch, r.Ordinal); err != nil {
		return &client.OutcomeUnknownError{Seq: r.Seq, Cause: err}
	}
	return nil
}

// Wait waits until the application has applied an ordinal, such as that of another client's result. Unlike Barrier, it
// sends no message. The error is that of Err or ctx.
//
// A reset or a forced reconfiguration reuses ordinals. A follower that has not heard of it yet compares the ordinal
// with the discarded history, and then stops with [ErrGivenUp].
func (f *Follower) Wait(ctx context.Context, ordinal uint64) error {
	return f.running.Wait(ctx, ordinal)
}
