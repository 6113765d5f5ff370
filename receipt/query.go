package receipt

import (
	"context"
	"errors"
	"fmt"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/client"
)

// Query returns a receipt for the answer to a query, signed with the replicas' current keys. Use it to prove a fact in
// the application's state, also long after the update that created it. The client must have Receipts set in its Config,
// and its key must be allowed to query and to submit.
//
// Only ordered payloads get signatures, so Query submits the payload as an update, but only after f+1 replicas have
// answered it as a query. It therefore never modifies the state, and retrying is always safe: no error matches
// client.ErrOutcomeUnknown. The other errors are those of the client's Query and Submit, and of [Get].
func Query(ctx context.Context, c *client.Client, payload []byte) (*Receipt, error) {
	answer, err := c.Query(ctx, payload)
	if err != nil {
		return nil, err
	}
	result, err := c.Submit(ctx, payload)
	if unknown, ok := errors.AsType[*client.OutcomeUnknownError](err); ok {
		err = unknown.Cause
	}
	if err != nil {
		return nil, fmt.Errorf("receipt: cannot order the query: %w", err)
	}
	if string(result.Value) == app.QueryFailed && string(answer.Value) != app.QueryFailed {
		return nil, client.ErrQueryFailed
	}
	return Get(ctx, result)
}
