package proxy

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/internal/rpc/outcome"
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
	switch _, quorum := p.connections(); {
	case !quorum && p.revoked():
		return errRevoked
	case !quorum:
		return errNoQuorum
	case p.progress.silence() >= stalledAfter:
		return errStalled
	}
	return nil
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
		select {
		case <-ctx.Done():
			return
		case <-time.After(time.Second):
		}
		if p.progress.silence() < probeAfter {
			continue
		}
		probe, cancel := context.WithTimeout(ctx, probeAfter)
		_, err := p.client.Load().Reserve(probe)
		cancel()
		if err == nil {
			p.progress.noteResult()
		} else if !errors.Is(err, context.DeadlineExceeded) { // this key or protocol version cannot claim numbers
			p.progress.forgetOldFailures()
		}
	}
}

// progress tracks whether the cluster answers. Refusals for overload do not count, because stalled replicas send them
// too. An overloaded cluster still answers some requests, or the probe.
type progress struct {
	mu          sync.Mutex
	waiting     map[*time.Time]struct{} // when each request in progress began
	lastResult  time.Time
	failedSince time.Time // when the oldest request began that has failed since lastResult; zero if none has
	lastFailure time.Time
}

// track runs a request for the cluster. It adds errStalled to an error that would wrongly blame the load.
func (g *progress) track(request func() error) error {
	begun := time.Now()
	g.mu.Lock()
	g.waiting[&begun] = struct{}{}
	g.mu.Unlock()
	err := request()
	answered := outcome.Of(err, false) == outcome.Executed || errors.Is(err, errNoReceipt) ||
		errors.Is(err, client.ErrNoQuery) || errors.Is(err, client.ErrAnswerTooLarge)
	if answered {
		g.noteResult()
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.waiting, &begun)
	if answered || kindOf(err).status < http.StatusServiceUnavailable {
		return err
	}
	if g.lastFailure = time.Now(); g.failedSince.IsZero() || begun.Before(g.failedSince) {
		g.failedSince = begun
	}
	neverSent := errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, client.ErrOutcomeUnknown)
	if neverSent && errors.Is(err, client.ErrOverloaded) && !g.lastResult.After(begun) {
		return fmt.Errorf("%w: %w", errStalled, err)
	}
	return err
}

func (g *progress) noteResult() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.lastResult, g.failedSince = time.Now(), time.Time{}
}

func (g *progress) forgetOldFailures() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if time.Since(g.lastFailure) >= probeAfter {
		g.failedSince = time.Time{}
	}
}

// silence returns for how long requests have waited or failed without any result.
func (g *progress) silence() (longest time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	now := time.Now()
	if !g.failedSince.IsZero() {
		longest = now.Sub(g.failedSince)
	}
	for begun := range g.waiting {
		longest = max(longest, now.Sub(*begun))
	}
	return min(longest, now.Sub(g.lastResult))
}
