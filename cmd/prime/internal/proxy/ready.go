package proxy

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/primebft/prime/api"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/rpc/outcome"
	"github.com/primebft/prime/internal/sys/chans"
	"github.com/primebft/prime/internal/sys/choice"
)

// How long requests may go without any result.
const (
	probeAfter   = 6 * time.Second // longer than Client.Reserve uses old numbers, so that a probe reaches the cluster
	stalledAfter = 2 * probeAfter
)

// keyRefusal is part of the client.Status.Why of a replica that does not admit the key.
const keyRefusal = "is not a client of this cluster"

// checkReady returns the reason why requests cannot complete, or nil. It names no key or address, because /readyz needs
// no token.
func (p *Proxy) checkReady() error {
	c := p.client.Load()
	switch _, quorum := p.connections(); {
	case c != nil && c.Err() != nil:
		return errRolledBack
	case !quorum && p.revoked():
		return errRevoked
	case !quorum:
		return errNoQuorum
	case p.progress.silence() >= p.stretch(stalledAfter):
		return errStalled
	case !p.progress.orderedWithin(probeAfter) && p.ordering.Stalled(p.life, p.cluster()):
		return errNoOrdering
	}
	return nil
}

// cluster returns the sizes and the replicas of the current epoch, at the addresses that the client uses.
func (p *Proxy) cluster() config.Cluster {
	settings, links := p.current.Load(), p.client.Load().Replicas()
	c := config.Cluster{F: settings.f, K: (len(settings.replicas) - 1 - 3*settings.f) / 2}
	for _, r := range settings.replicas {
		if i := slices.IndexFunc(links, func(l client.Status) bool { return l.ID == r.ID }); i >= 0 {
			c.Replicas = append(c.Replicas, config.Replica{ID: r.ID, ClientAddress: links[i].Address, PublicKey: r.PublicKey})
		}
	}
	return c
}

// stretch scales a limit on the time of ordering with the round trip to the replicas.
func (p *Proxy) stretch(limit time.Duration) time.Duration {
	if c := p.client.Load(); c != nil {
		return choice.Stretch(limit, c.RoundTrip())
	}
	return limit
}

// revoked reports whether f+1 replicas refuse the key.
func (p *Proxy) revoked() bool {
	refusals := 0
	if c := p.client.Load(); c != nil {
		for _, r := range c.Replicas() {
			if !r.Connected && strings.Contains(r.Why, keyRefusal) {
				refusals++
			}
		}
	}
	return refusals > p.current.Load().f
}

// probeWhenSilent tells a stalled cluster from impatient callers, and notices a recovery although a load balancer sends
// no requests. A probe claims sequence numbers, which needs ordering and f+1 applications, but executes no update.
func (p *Proxy) probeWhenSilent(ctx context.Context) {
	for {
		if chans.Sleep(ctx, time.Second) != nil {
			return
		}
		if p.progress.silence() < probeAfter {
			continue
		}
		probe, cancel := context.WithTimeout(ctx, p.stretch(probeAfter))
		_, err := p.client.Load().Reserve(probe)
		cancel()
		if err == nil {
			p.progress.each((*backlog).noteResult)
		} else if !errors.Is(err, context.DeadlineExceeded) { // this key or protocol version cannot claim numbers
			p.progress.each((*backlog).forgetOldFailures)
		}
	}
}

// progress tracks whether the cluster answers. Refusals for overload do not count, because stalled replicas send them
// too. An overloaded cluster still answers some requests, or the probe.
type progress struct {
	mu               sync.Mutex
	updates, queries backlog          // separate, because replicas that cannot order may still answer queries
	newest           outcome.Position // of all results
}

// backlog holds the unanswered requests of one kind.
type backlog struct {
	waiting     map[*time.Time]struct{} // when each request in progress began, or will end its wait
	lastResult  time.Time
	failedSince time.Time // when the oldest request began that has failed since lastResult; zero if none has
	lastFailure time.Time
}

// track runs a request for the cluster. It adds errStalled to an error that would wrongly blame the load. The
// request counts as unanswered only after its wait for an ordinal.
func (g *progress) track(op operation, wait time.Duration, request func() (response, error)) (response, error) {
	begun, b := time.Now().Add(wait), &g.updates
	if op == opQuery {
		b = &g.queries
	}
	g.mu.Lock()
	b.waiting[&begun] = struct{}{}
	g.mu.Unlock()
	out, err := request()
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(b.waiting, &begun)
	answered := api.OutcomeOf(err, false) == api.Executed || errors.Is(err, errNoReceipt) ||
		errors.Is(err, client.ErrNoQuery) || errors.Is(err, client.ErrQueryFailed) || errors.Is(err, client.ErrAnswerTooLarge)
	if answered {
		// A query or a repeated ticket needs no ordering, so only its position can show that ordering works.
		if g.advance(out.at) || op == opUpdate || op == opTicket {
			g.updates.noteResult()
			g.queries.noteResult()
		} else if op == opQuery {
			g.queries.noteResult()
		}
	}
	stillWaiting := time.Now().Before(begun)
	if answered || stillWaiting || kindOf(err).status < http.StatusServiceUnavailable {
		return out, err
	}
	if b.lastFailure = time.Now(); b.failedSince.IsZero() || begun.Before(b.failedSince) {
		b.failedSince = begun
	}
	neverSent := errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, client.ErrOutcomeUnknown)
	if neverSent && errors.Is(err, client.ErrOverloaded) && !b.lastResult.After(begun) {
		return out, fmt.Errorf("%w: %w", errStalled, err)
	}
	return out, err
}

// advance reports whether a position is later than all earlier ones, and records it. The caller holds g.mu.
func (g *progress) advance(at *outcome.Position) bool {
	if at == nil || at.Compare(g.newest) <= 0 {
		return false
	}
	g.newest = *at
	return true
}

// each calls a function for both backlogs, under the lock.
func (g *progress) each(do func(*backlog)) {
	g.mu.Lock()
	defer g.mu.Unlock()
	do(&g.updates)
	do(&g.queries)
}

// orderedWithin reports whether a recent result has shown that the cluster orders updates.
func (g *progress) orderedWithin(limit time.Duration) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return time.Since(g.updates.lastResult) < limit
}

// silence returns for how long updates or queries have waited or failed without any result.
func (g *progress) silence() (longest time.Duration) {
	g.each(func(b *backlog) { longest = max(longest, b.silence()) })
	return longest
}

func (b *backlog) noteResult() { b.lastResult, b.failedSince = time.Now(), time.Time{} }

func (b *backlog) forgetOldFailures() {
	if time.Since(b.lastFailure) >= probeAfter {
		b.failedSince = time.Time{}
	}
}

func (b *backlog) silence() (longest time.Duration) {
	now := time.Now()
	if !b.failedSince.IsZero() {
		longest = now.Sub(b.failedSince)
	}
	for begun := range b.waiting {
		longest = max(longest, now.Sub(*begun))
	}
	return min(longest, now.Sub(b.lastResult))
}
