package proxy

import (
	"context"
	"crypto/subtle"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/internal/engine/host"
)

// Limits of requests.
const (
	maxBody        = 1 << 20  // the largest update of any cluster
	maxRequests    = 1024     // in progress
	maxBodies      = 16 << 20 // bytes in the requests in progress
	defaultTimeout = 30 * time.Second
	maxTimeout     = time.Minute
	halfCloseGrace = 5 * time.Second // on TCP, a caller that has only stopped sending looks like one that has gone
)

// Content types of responses. A browser renders none of them as a page.
const (
	typeBytes = "application/octet-stream"
	typeJSON  = "application/json"
	typeText  = "text/plain; charset=utf-8"
)

// operation is an operationId of the OpenAPI file, and a label of the metrics.
type operation string

const (
	opUpdate         operation = "update"
	opTicket         operation = "ticket"
	opTicketedUpdate operation = "ticketed_update"
	opQuery          operation = "query"
	opWaitingQuery   operation = "waiting_query" // only a label, which keeps waits out of the latency of queries
	opReady          operation = "ready"
	opMetrics        operation = "metrics"
	opOther          operation = "other"
)

// route is what a path accepts.
type route struct {
	operation operation
	method    string
	handle    func(*Proxy, context.Context, call) (response, error) // nil if the proxy answers by itself
}

const ticketPrefix = "/v1/updates/"

// routes takes the place of an http.ServeMux, whose redirects are HTML and whose errors are not JSON.
var routes = map[string]route{
	"/v1/updates":             {opUpdate, http.MethodPost, (*Proxy).submit},
	"/v1/tickets":             {opTicket, http.MethodPost, (*Proxy).issueTicket},
	ticketPrefix + "{ticket}": {opTicketedUpdate, http.MethodPut, (*Proxy).submitWithTicket},
	"/v1/queries":             {opQuery, http.MethodPost, (*Proxy).query},
	"/readyz":                 {opReady, http.MethodGet, nil},
	"/metrics":                {opMetrics, http.MethodGet, nil},
}

func findRoute(path string) route {
	if strings.HasPrefix(path, ticketPrefix) {
		path = ticketPrefix + "{ticket}"
	}
	if found, ok := routes[path]; ok {
		return found
	}
	return route{operation: opOther}
}

// Header values that all responses share, to save allocations.
var noSniff, noStore = []string{"nosniff"}, []string{"no-store"}

// ServeHTTP implements http.Handler.
func (p *Proxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	p.answer(w, r, findRoute(r.URL.Path), (*Proxy).serve)
}

// answer calls serve, turns its error into a response, and updates the metrics.
func (p *Proxy) answer(w http.ResponseWriter, r *http.Request, to route,
	serve func(*Proxy, http.ResponseWriter, *http.Request, route) error) {
	w.Header()["X-Content-Type-Options"], w.Header()["Cache-Control"] = noSniff, noStore
	begun, code := time.Now(), "ok"
	if err := serve(p, w, r, to); err != nil {
		status, body := describe(to.operation, err)
		if r.Method == http.MethodPut && body.Executed == executedNo { // a ticket, sent to a wrong path
			body.Executed = executedUnknown
		}
		text, _ := json.Marshal(body) // it has only strings
		if status == http.StatusTooManyRequests {
			w.Header().Set("Retry-After", "1")
		}
		if r.ContentLength != 0 {
			w.Header().Set("Connection", "close") // otherwise net/http waits for the rest of the body before it responds
		}
		respond(w, status, typeJSON, append(text, '\n'))
		code = body.Code
	}
	label := to.operation
	if label == opQuery && r.URL.Query().Has("after") {
		label = opWaitingQuery
	}
	p.metrics.observe(label, code, time.Since(begun))
}

// serve either responds or returns an error.
func (p *Proxy) serve(w http.ResponseWriter, r *http.Request, to route) error {
	switch {
	case r.Header["Origin"] != nil || r.Header["Sec-Fetch-Site"] != nil:
		return errBrowser
	case p.authenticate(r):
	case to.operation != opReady:
		w.Header().Set("WWW-Authenticate", "Bearer")
		return errToken
	case rebound(r):
		return errHost
	}
	if to.operation == opOther {
		return errNotFound
	}
	if err := to.checkMethod(w, r); err != nil {
		return err
	}
	if to.handle == nil {
		return p.report(w, r, to.operation)
	}
	if to.operation == opUpdate && (r.Header["Idempotency-Key"] != nil || r.Header["X-Idempotency-Key"] != nil) {
		return errIdempotencyKey
	}
	return p.forward(w, r, to)
}

func (to route) checkMethod(w http.ResponseWriter, r *http.Request) error {
	if r.Method == to.method || r.Method == http.MethodHead && to.method == http.MethodGet {
		return nil
	}
	w.Header().Set("Allow", strings.Replace(to.method, "GET", "GET, HEAD", 1))
	return fmt.Errorf("%w; use %s", errMethod, to.method)
}

// errIdempotencyKey refuses the headers with which HTTP libraries repeat a POST by themselves. On the other routes a
// repetition is harmless.
var errIdempotencyKey = fmt.Errorf("%w: Idempotency-Key and X-Idempotency-Key cannot prevent a second execution; "+
	"remove the header and use tickets: POST /v1/tickets, then PUT /v1/updates/TICKET "+
	"(docs/develop/other-languages.md#execute-an-update-exactly-once)", errBadRequest)

func (p *Proxy) authenticate(r *http.Request) bool {
	scheme, token, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	ok := p.token == "" ||
		strings.EqualFold(scheme, "Bearer") && subtle.ConstantTimeCompare([]byte(token), []byte(p.token)) == 1
	if ok {
		p.open.beginRequest(r.Context())
	}
	return ok
}

// forward admits a request for the cluster, reads its body and handles it.
func (p *Proxy) forward(w http.ResponseWriter, r *http.Request, to route) error {
	given, err := parseParameters(r.URL.RawQuery, to.operation)
	c := call{parameters: given, ticket: strings.TrimPrefix(r.URL.Path, ticketPrefix)}
	switch {
	case err != nil:
		return err
	case r.Header.Get("Content-Encoding") != "":
		return fmt.Errorf("%w: send the payload without a Content-Encoding", errBadRequest)
	case r.ContentLength > maxBody:
		return errLargeBody
	case c.receipt && !p.config.Receipts:
		return errReceiptsOff
	case p.starting.Err() != nil && p.client.Load() == nil: // in this order, because Connect ends the start last
		return errNoQuorum
	case !p.load.add(1, 0):
		return errBusy
	}
	body := &chargedReader{from: io.LimitedReader{R: r.Body, N: maxBody + 1}, load: &p.load}
	defer func() { p.load.add(-1, -body.charged) }()
	if c.payload, err = readBody(body); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), c.wait()+c.timeout)
	defer cancel()
	stop := context.AfterFunc(r.Context(), func() {
		if hungUp(ctx) {
			cancel()
		}
		select {
		case <-ctx.Done():
		case <-time.After(halfCloseGrace):
			cancel()
		}
	})
	defer stop()
	c.client = p.awaitClient(ctx)
	if c.client == nil {
		return errNoQuorum
	}
	out, err := p.progress.track(to.operation, c.wait(), func() (response, error) { return to.handle(p, ctx, c) })
	if err == nil {
		out.write(w) // not tracked, because it waits for the caller
	}
	return err
}

// chargedReader adds bytes to the load as they arrive, so that an unfinished body holds no more than it has sent.
type chargedReader struct {
	from    io.LimitedReader
	load    *load
	charged int64
}

func (r *chargedReader) Read(b []byte) (int, error) {
	n, err := r.from.Read(b)
	if !r.load.add(0, int64(n)) {
		return 0, errBusy
	}
	r.charged += int64(n)
	return n, err
}

var errLargeBody = fmt.Errorf("%w: the body exceeds %d bytes", client.ErrOversized, maxBody)

func readBody(r io.Reader) ([]byte, error) {
	body, err := io.ReadAll(r)
	switch {
	case errors.Is(err, errBusy):
		return nil, err
	case err != nil:
		return nil, fmt.Errorf("%w: send the whole body within %v: %v", errBadRequest, readTimeout, err)
	case len(body) > maxBody:
		return nil, errLargeBody
	case host.Reserved(body):
		return nil, fmt.Errorf("%w: the replicas reserve this payload for themselves; send another", errBadRequest)
	}
	return body, nil
}

func respond(w http.ResponseWriter, status int, contentType string, body []byte) {
	values := []string{contentType, strconv.Itoa(len(body))} // one allocation
	w.Header()["Content-Type"], w.Header()["Content-Length"] = values[:1:1], values[1:]
	w.WriteHeader(status)
	_, _ = w.Write(body) // it fails only if the caller has gone
}

// load counts the requests in progress and the bytes of their bodies.
type load struct {
	mu              sync.Mutex
	requests, bytes int64

	maxRequests, maxBytes int64
}

// add changes both counts, unless that would exceed a limit.
func (l *load) add(requests, bytes int64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.requests+requests > l.maxRequests || l.bytes+bytes > l.maxBytes {
		return false
	}
	l.requests, l.bytes = l.requests+requests, l.bytes+bytes
	return true
}

func (l *load) inProgress() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.requests
}
