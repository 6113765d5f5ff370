package receipt

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/primebft/prime/client"
)

// fetchTime is how long Get waits for the replicas to report the reconfigurations.
const fetchTime = 10 * time.Second

// fetched is the complete list of the changes that led to a configuration.
type fetched struct {
	digest  [32]byte
	changes []Change
}

// lastFetched saves a program that creates many receipts from connecting to all replicas for each.
var lastFetched atomic.Pointer[fetched]

// Get returns the receipt for the result of a client or follower that has Receipts set in its Config. It combines [New]
// and [Fetch], waits at most ten seconds for the replicas, and reuses the changes that the previous call has fetched.
//
// If it returns both a receipt and an error, the receipt is valid but lacks early reconfigurations, which only a
// verifier that trusts an earlier epoch needs.
func Get(ctx context.Context, result client.Result) (*Receipt, error) {
	r, err := New(result)
	if err != nil || r.Configuration == nil {
		return r, err
	}
	digest := r.Configuration.Digest()
	if last := lastFetched.Load(); last != nil && last.digest == digest {
		r.Changes = slices.Clone(last.changes)
		return r, nil
	}
	ctx, cancel := context.WithTimeout(ctx, fetchTime)
	defer cancel()
	if r.Changes, err = Fetch(ctx, *r.Configuration); err == nil && len(r.Changes) > 0 {
		lastFetched.Store(&fetched{digest, slices.Clone(r.Changes)})
	}
	return r, err
}
