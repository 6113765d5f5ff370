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
	detail   detail
	last     atomic.Pointer[fetched]
	fetching keylock.Locks[[32]byte] // so that concurrent calls share one fetch
}

var (
	compactHistory = historyCache{detail: onlyRosters}
	bridgedHistory = historyCache{detail: bridgedRosters}
	fullHistory    = historyCache{detail: allDocuments}
)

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
	changes, current, err := fetch(ctx, c, h.detail)
	last := &fetched{digest: digest, changes: changes, err: err}
	if !current || err != nil {
		last.expires = time.Now().Add(reuseTime)
	}
	if err == nil && c.Epoch > 1 || len(changes) > 0 && current && ctx.Err() == nil {
		h.last.Store(last)
	}
	return slices.Clone(changes), err
}

// Get returns the receipt for the result of a client or follower that has Receipts set in its Config. Call it before
// closing the client: it waits up to half a second for the signatures of all replicas (see client.Signed.Collect). It
// also waits up to ten seconds for the cluster's history, which later calls reuse.
//
// The receipt is compact: it has signed rosters instead of configurations, so its size does not depend on the number of
// clients. Only if the rosters have a gap does it include the documents that bridge it, unless they exceed 1 MiB.
//
// If it returns both a receipt and an error, the receipt is valid but lacks early reconfigurations, which only a
// verifier that trusts an earlier epoch needs.
func Get(ctx context.Context, result client.Result) (*Receipt, error) {
	return bridgedHistory.receipt(ctx, result)
}

// GetCompact is like [Get], but never includes documents, which can be large.
func GetCompact(ctx context.Context, result client.Result) (*Receipt, error) {
	return compactHistory.receipt(ctx, result)
}

// GetFull is like [Get], but includes the Configuration and the document of every reconfiguration, like [Fetch]. These
// let a verifier trace older receipts back from a newer configuration.
func GetFull(ctx context.Context, result client.Result) (*Receipt, error) {
	return fullHistory.receipt(ctx, result)
}

// receipt returns the receipt for a result, with this kind of history.
func (h *historyCache) receipt(ctx context.Context, result client.Result) (*Receipt, error) {
	r, err := New(result)
	if err != nil {
		return nil, err
	}
	r.Signatures, r.Update = result.Signed.Collect(ctx), result.Signed.Update
	if r.Configuration != nil {
		r.Changes, err = h.get(ctx, r.Configuration)
	} else if r.Epoch > 1 && h.detail != allDocuments {
		err = errors.New("signed rosters are missing: create the client's Config with Load or FromCluster")
	}
	if h.detail != allDocuments && len(evidenceOf(r.Changes, false).Changes) == 0 {
		r.compact, r.Configuration = true, nil
	}
	return r, err
}
