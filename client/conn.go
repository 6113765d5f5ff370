package client

import (
	"context"

	"github.com/primebft/prime/api"
)

// Conn returns the client's Submit, Resume and Query as the interface that replicas and followers also offer.
func (c *Client) Conn() api.Conn { return conn{c} }

type conn struct{ c *Client }

func (c conn) Submit(ctx context.Context, payload []byte) (api.Result, error) {
	return apiResult(c.c.Submit(ctx, payload))
}

func (c conn) Resume(ctx context.Context, seq uint64, payload []byte) (api.Result, error) {
	p, err := c.c.Resume(ctx, seq, payload)
	if err != nil {
		return api.Result{}, err
	}
	return apiResult(p.Result())
}

func (c conn) Query(ctx context.Context, payload []byte) (api.Answer, error) {
	a, err := c.c.Query(ctx, payload)
	return api.Answer(a), err
}

func apiResult(r Result, err error) (api.Result, error) {
	return api.Result{Epoch: r.Epoch, Ordinal: r.Ordinal, Index: r.Index, Seq: r.Seq, Value: r.Value}, err
}
