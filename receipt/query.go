package receipt

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/internal/sys/errkind"
)

var (
	errOrderedDiffers = errkind.Mark(errors.New("receipt: the query has another result when it is ordered; if it "+
		"exceeds the budget of an update, make it cheaper"), client.ErrQueryFailed)
	errReadOnly = errkind.Mark(errors.New("the key may read but not submit; use a client's key, or ask an operator to "+
		"run prime change --add-client, which also lets this key send updates"), client.ErrNotAdmitted)
)

// Query returns a receipt for the answer to a query, signed with the replicas' current keys. Use it to prove a fact in
// the application's state, also long after the update that created it. The client must have Receipts set in its Config,
// and its key must be allowed to query and to submit.
//
// Only ordered payloads get signatures, so Query submits the payload as an update, but only after f+1 replicas have
// answered it as a query. With an application that follows the rules of app.Querier, it therefore never modifies the
// state, and retrying is safe: no error matches client.ErrOutcomeUnknown.
//
// The errors are those of the client's Query and Submit, and of [Get]. A query that fails only when it is ordered, for
// example because updates have a smaller budget, gets client.ErrQueryFailed instead of a receipt for that failure.
func Query(ctx context.Context, c *client.Client, payload []byte) (*Receipt, error) {
	if !c.Receipts() {
		return nil, errors.New("receipt: the client collects no signatures; set Receipts in its Config")
	}
	result, asAnswered, err := confirmAndOrder(ctx, c, payload)
	if err == nil && !asAnswered {
		// Either the state has changed in between, or the result reports a failure, which is then the same each time.
		first := result.Value
		result, asAnswered, err = confirmAndOrder(ctx, c, payload)
		if err == nil && !asAnswered && bytes.Equal(result.Value, first) {
			err = errOrderedDiffers
		}
	}
	if err != nil {
		return nil, err
	}
	return Get(ctx, result)
}

// confirmAndOrder submits a payload if it is a query, and reports whether the result equals the unordered answer.
func confirmAndOrder(ctx context.Context, c *client.Client, payload []byte) (client.Result, bool, error) {
	answer, err := c.Query(ctx, payload)
	if err != nil {
		return client.Result{}, false, err
	}
	result, err := c.Submit(ctx, payload)
	if unknown, ok := errors.AsType[*client.OutcomeUnknownError](err); ok {
		err = unknown.Cause
	}
	if errors.Is(err, client.ErrNotAdmitted) {
		err = errReadOnly
	}
	if err != nil {
		return client.Result{}, false, fmt.Errorf("receipt: cannot order the query: %w", err)
	}
	return result, bytes.Equal(result.Value, answer.Value), nil
}
