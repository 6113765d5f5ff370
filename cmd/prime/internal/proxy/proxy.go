// Package proxy serves the HTTP API of prime proxy on top of package client. docs/reference/proxy-openapi.json
// describes the API.
//
// The proxy stores nothing about updates. A ticket holds an update's sequence number, and the cluster executes each
// number at most once, so any proxy with the same key can continue the work of another.
package proxy

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/ops/survey"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/rpc/outcome"
	"github.com/primebft/prime/internal/sys/keylock"
	"github.com/primebft/prime/receipt"
)

// Proxy is an http.Handler that acts with one client key. It serves updates and queries once Connect has succeeded.
type Proxy struct {
	config  client.Config
	token   string
	tickets ticketKey
	metrics *metrics
	open    *connections

	starting context.Context // ends when Connect has succeeded, with Close, or after New's startWait
	endStart context.CancelFunc
	serving  context.Context // ends when a shutdown begins
	endServe context.CancelFunc
	life     context.Context // ends with Close
	end      context.CancelFunc

	client   atomic.Pointer[client.Client]
	current  atomic.Pointer[epochSettings]
	load     load
	waiting  load // the part of it that waits for an ordinal
	progress progress
	ordering survey.Ordering
	resuming keylock.Locks[uint64] // by sequence number
}

// epochSettings are the cluster's settings that the proxy itself needs.
type epochSettings struct {
	f, updateBytes int
	replicas       []client.Replica
}

func settingsOf(c client.Config) *epochSettings {
	return &epochSettings{c.F, c.UpdateBytes, c.Replicas}
}

// New returns a proxy that requires the bearer token, unless that is empty. It offers receipts if cfg.Receipts is set.
//
// For startWait from now, requests wait for the first connection. Later, a proxy that has never connected refuses them
// at once, so that callers turn to another one.
func New(cfg client.Config, token string, startWait time.Duration) (*Proxy, error) {
	key, ok := cfg.Key.(ed25519.PrivateKey)
	if !ok {
		return nil, errors.New("the proxy needs an Ed25519 private key")
	}
	tickets, err := newTicketKey(key, cfg.Cluster)
	if err != nil {
		return nil, err
	}
	p := &Proxy{config: cfg, token: token, tickets: tickets, open: newConnections(token != "")}
	p.load.maxRequests, p.load.maxBytes = maxRequests, maxBodies
	p.waiting.maxRequests, p.waiting.maxBytes = maxWaiting, maxWaitingBytes
	p.current.Store(settingsOf(cfg))
	p.life, p.end = context.WithCancel(context.Background())
	p.serving, p.endServe = context.WithCancel(p.life)
	p.starting, p.endStart = context.WithTimeout(p.life, startWait)
	p.config.SkipEpochs = true
	p.config.OnChange = func(next config.Cluster) { p.current.Store(settingsOf(client.FromCluster(next, nil))) }
	p.progress.updates.waiting = map[*time.Time]struct{}{}
	p.progress.queries.waiting = map[*time.Time]struct{}{}
	p.metrics = newMetrics(p)
	return p, nil
}

// Connect waits until f+1 replicas have admitted the key. The context applies only to that wait.
func (p *Proxy) Connect(ctx context.Context) error {
	c, err := client.Dial(ctx, p.config)
	if err == nil {
		p.client.Store(c)
		p.endStart()
	}
	return err
}

// awaitClient waits for Connect. It returns nil if the context or p.starting ends first.
func (p *Proxy) awaitClient(ctx context.Context) *client.Client {
	if c := p.client.Load(); c != nil {
		return c
	}
	select {
	case <-p.starting.Done():
	case <-ctx.Done():
	}
	return p.client.Load()
}

// Close disconnects from the replicas, which ends the requests that wait for them.
func (p *Proxy) Close() error {
	p.end()
	if c := p.client.Load(); c != nil {
		return c.Close()
	}
	return nil
}

// connections returns the number of connected replicas, and whether they form a quorum.
func (p *Proxy) connections() (connected int, quorum bool) {
	c := p.client.Load()
	if c == nil {
		return 0, false
	}
	replicas, f := c.Replicas(), p.current.Load().f
	for _, r := range replicas {
		if r.Connected {
			connected++
		}
	}
	sizes, err := group.New(f, (len(replicas)-1-3*f)/2)
	return connected, err == nil && connected >= sizes.Quorum()
}

// call is an admitted request for the cluster.
type call struct {
	parameters
	client  *client.Client
	payload []byte
	ticket  string // from the path
}

func (p *Proxy) issueTicket(ctx context.Context, c call) (response, error) {
	if limit := p.current.Load().updateBytes; len(c.payload) > limit {
		return response{}, fmt.Errorf("%w: %d bytes; the cluster's limit is %d",
			client.ErrOversized, len(c.payload), limit)
	}
	number, err := c.client.Reserve(ctx)
	if err != nil {
		return response{}, err
	}
	return response{contentType: typeText, body: []byte(p.tickets.issue(number, c.payload))}, nil
}

func (p *Proxy) submit(ctx context.Context, c call) (response, error) {
	result, err := c.client.Submit(ctx, c.payload)
	if unknown, ok := errors.AsType[*client.OutcomeUnknownError](err); ok {
		return response{}, &resumable{err, p.tickets.issue(unknown.Seq, c.payload)}
	}
	if err != nil {
		return response{}, err
	}
	return p.resultResponse(ctx, c, result)
}

func (p *Proxy) submitWithTicket(ctx context.Context, c call) (response, error) {
	number, ok := p.tickets.check(c.ticket, c.payload)
	if !ok {
		return response{}, errWrongTicket
	}
	result, err := p.resume(ctx, c, number)
	if err != nil {
		return response{}, err
	}
	return p.resultResponse(ctx, c, result)
}

// resume waits for earlier requests with the same ticket, because a client has one pending update for each number.
func (p *Proxy) resume(ctx context.Context, c call, number uint64) (client.Result, error) {
	unlock, err := p.resuming.Lock(ctx, number)
	if err != nil {
		return client.Result{}, err
	}
	defer unlock()
	pending, err := c.client.Resume(ctx, number, c.payload)
	if err != nil {
		return client.Result{}, err
	}
	return pending.Result()
}

func (p *Proxy) resultResponse(ctx context.Context, c call, result client.Result) (response, error) {
	at := outcome.Position{Epoch: result.Epoch, Ordinal: result.Ordinal}
	out := response{contentType: typeBytes, body: result.Value, at: &at}
	if !c.receipt {
		return out, nil
	}
	r, err := receipt.Get(ctx, result)
	if r != nil {
		out, err = c.receiptResponse(r, err, at)
	}
	if err != nil {
		return out, &resumable{errors.Join(errNoReceipt, err), p.tickets.issue(result.Seq, c.payload)}
	}
	return out, nil
}

// receiptResponse returns a receipt. incomplete is the error that came with it, if it lacks early reconfigurations.
func (c call) receiptResponse(r *receipt.Receipt, incomplete error, at outcome.Position) (response, error) {
	if c.withPayload {
		if err := r.Attach(c.payload); err != nil {
			return response{}, err
		}
	}
	return response{contentType: typeJSON, body: r.Encode(), at: &at, partial: incomplete != nil}, nil
}

// response is the result of a call.
type response struct {
	contentType string
	body        []byte
	at          *outcome.Position // nil for a ticket
	partial     bool              // the receipt lacks early reconfigurations
}

func (r response) write(w http.ResponseWriter) {
	if r.at != nil {
		values := []string{strconv.FormatUint(uint64(r.at.Epoch), 10), strconv.FormatUint(r.at.Ordinal, 10)}
		w.Header()["Prime-Epoch"], w.Header()["Prime-Ordinal"] = values[:1:1], values[1:]
	}
	if r.partial {
		w.Header().Set("Prime-Receipt", "partial")
	}
	respond(w, http.StatusOK, r.contentType, r.body)
}
