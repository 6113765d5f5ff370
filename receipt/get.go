package receipt

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sys/keylock"
)

const (
	// fetchTime is how long Get waits for the replicas to report the reconfigurations.
	fetchTime = 10 * time.Second
	// reuseTime is how long Get reuses a history that the replicas may still complete.
	reuseTime = time.Minute
)

// fetched is the history of a configuration.
type fetched struct {
	digest  [32]byte
	changes []Change
	err     error
	expires time.Time // zero: never
}

// historyCache saves a program that creates many receipts from connecting to all replicas for each.
type historyCache struct {
	compact  bool
	last     atomic.Pointer[fetched]
	fetching keylock.Locks[[32]byte] // so that concurrent calls share one fetch
}

var fullHistory, compactHistory = historyCache{}, historyCache{compact: true}

func (h *historyCache) cached(digest [32]byte) *fetched {
	last := h.last.Load()
	if last != nil && last.digest == digest && (last.expires.IsZero() || time.Now().Before(last.expires)) {
		return last
	}
	return nil
}

func (h *historyCache) get(ctx context.Context, c *config.Cluster) ([]Change, error) {
	digest := c.Digest()
	if last := h.cached(digest); last != nil {
		return slices.Clone(last.changes), last.err
	}
	ctx, cancel := context.WithTimeout(ctx, fetchTime)
	defer cancel()
	unlock, err := h.fetching.Lock(ctx, digest)
	if err != nil {
		return nil, err
	}
	defer unlock()
	if last := h.cached(digest); last != nil {
		return slices.Clone(last.changes), last.err
	}
	changes, current, err := fetch(ctx, c, h.compact)
	last := &fetched{digest: digest, changes: changes, err: err}
	if !current || err != nil {
		last.expires = time.Now().Add(reuseTime)
	}
	if err == nil && c.Epoch > 1 || len(changes) > 0 && current && ctx.Err() == nil {
		h.last.Store(last)
	}
	return slices.Clone(changes), err
}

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
	r.Changes, err = fullHistory.get(ctx, r.Configuration)
	return r, err
}

// GetCompact is like [Get], but the receipt has signed rosters instead of configurations, so its size does not depend
// on the number of clients. It also names the update: see Receipt.Update.
func GetCompact(ctx context.Context, result client.Result) (*Receipt, error) {
	r, err := New(result)
	if err != nil {
		return nil, err
	}
	if r.Configuration != nil {
		r.Changes, err = compactHistory.get(ctx, r.Configuration)
	} else if r.Epoch > 1 {
		err = errors.New("signed rosters are missing: create the client's Config with Load or FromCluster")
	}
	r.compact, r.Configuration, r.Update = true, nil, result.Signed.Update
	return r, err
}
