package proxy

import (
	"context"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/cmd/prime/internal/longpoll"
	"github.com/primebft/prime/internal/rpc/outcome"
	"github.com/primebft/prime/receipt"
)

// Limits of the queries that wait for an ordinal. They leave half of maxRequests to other requests, and fit into the
// 2 MiB that a replica holds for the key, unless several proxies share that.
const (
	maxWaiting      = 512
	maxWaitingBytes = maxBody // in their payloads
)

func (p *Proxy) query(ctx context.Context, c call) (response, error) {
	switch {
	case c.receipt:
		return proveQuery(ctx, c)
	case c.after != nil:
		return answerResponse(p.queryAfter(ctx, c))
	}
	return answerResponse(c.client.Query(ctx, c.payload))
}

func answerResponse(answer client.Answer, err error) (response, error) {
	if err != nil {
		return response{}, err
	}
	at := outcome.Position{Epoch: answer.Epoch, Ordinal: answer.Ordinal}
	return response{contentType: typeBytes, body: answer.Value, at: &at}, nil
}

// queryAfter waits for a later ordinal. It ends when a shutdown begins, so that the caller turns to another proxy.
func (p *Proxy) queryAfter(ctx context.Context, c call) (client.Answer, error) {
	size := int64(len(c.payload))
	if !p.waiting.add(1, size) {
		return client.Answer{}, errManyWaiting
	}
	defer p.waiting.add(-1, -size)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stop := context.AfterFunc(p.serving, cancel)
	defer stop()
	answer, err := longpoll.Query(ctx, c.client, *c.after, c.wait(), c.payload)
	if err != nil && p.serving.Err() != nil {
		return answer, errStopping
	}
	return answer, err
}

// proveQuery returns the receipt for a query.
func proveQuery(ctx context.Context, c call) (response, error) {
	r, err := receipt.Query(ctx, c.client, c.payload)
	if r == nil {
		return response{}, err
	}
	// As for any ordered query, the answer lacks the later updates of its own ordinal.
	return c.receiptResponse(r, err, outcome.Position{Epoch: r.Epoch, Ordinal: r.Ordinal - 1})
}
