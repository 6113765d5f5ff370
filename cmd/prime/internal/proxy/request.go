package proxy

import (
	"context"
	"crypto/subtle"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/primebft/prime/client"
)

// Limits of requests.
const (
	maxBody        = 1 << 20  // the largest update of any cluster
	maxRequests    = 1024     // in progress
	maxBodies      = 16 << 20 // bytes in the requests in progress
	defaultTimeout = 30 * time.Second
	maxTimeout     = time.Minute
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
	opReady          operation = "ready"
	opMetrics        operation = "metrics"
	opOther          operation = "other"
)

// route is what a path accepts.
type route struct {
	operation operation
	method    string
	handle    func(*Proxy, context.Context, http.ResponseWriter, call) error // nil if the proxy answers by itself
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

// ServeHTTP implements http.Handler.
func (p *Proxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.Header().Set("Cache-Control", "no-store")
	begun, to, code := time.Now(), findRoute(r.URL.Path), "ok"
	if err := p.serve(w, r, to); err != nil {
		status, body := describe(to.operation, err)
		if r.Method == http.MethodPut && body.Executed == executedNo { // a ticket, sent to a wrong path
			body.Executed = executedUnknown
		}
		text, _ := json.Marshal(body) // it has only strings
		if r.ContentLength != 0 {
			w.Header().Set("Connection", "close") // otherwise net/http waits for the rest of the body before it responds
		}
		respond(w, status, typeJSON, append(text, '\n'))
		code = body.Code
	}
	p.metrics.observe(to.operation, code, time.Since(begun))
}

// serve either responds or returns an error.
func (p *Proxy) serve(w http.ResponseWriter, r *http.Request, to route) error {
	switch {
	case r.Header["Origin"] != nil || r.Header["Sec-Fetch-Site"] != nil:
		return errBrowser
	case !p.authenticate(r) && to.operation != opReady:
		w.Header().Set("WWW-Authenticate", "Bearer")
		return errToken
	case to.operation == opOther:
		return errNotFound
	case r.Method != to.method:
		w.Header().Set("Allow", to.method)
		return fmt.Errorf("%w; use %s", errMethod, to.method)
	case to.operation == opMetrics:
		p.metrics.handler.ServeHTTP(w, r)
		return nil
	case to.operation == opReady:
		if _, quorum := p.connections(); !quorum {
			return errNoQuorum
		}
		respond(w, http.StatusOK, typeText, []byte("ready\n"))
		return nil
	}
	return p.forward(w, r, to)
}

func (p *Proxy) authenticate(r *http.Request) bool {
	scheme, token, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	ok := p.token == "" ||
		strings.EqualFold(scheme, "Bearer") && subtle.ConstantTimeCompare([]byte(token), []byte(p.token)) == 1
	if ok {
		markAuthenticated(r.Context())
	}
	return ok
}

// forward admits a request for the cluster, reads its body and handles it.
func (p *Proxy) forward(w http.ResponseWriter, r *http.Request, to route) error {
	timeout, wantsReceipt, err := parseParameters(r.URL.RawQuery, to.operation)
	c := call{client: p.client.Load(), ticket: strings.TrimPrefix(r.URL.Path, ticketPrefix), receipt: wantsReceipt}
	size := r.ContentLength
	if size < 0 {
		size = maxBody // until the body has been read
	}
	switch {
	case err != nil:
		return err
	case r.Header.Get("Content-Encoding") != "":
		return fmt.Errorf("%w: send the payload without a Content-Encoding", errBadRequest)
	case size > maxBody:
		return errLargeBody
	case wantsReceipt && !p.config.Receipts:
		return errReceiptsOff
	case c.client == nil:
		return errNoQuorum
	case !p.load.add(1, size):
		w.Header().Set("Retry-After", "1")
		return errBusy
	}
	c.payload, err = readBody(r)
	held := int64(len(c.payload))
	p.load.add(0, held-size)
	defer p.load.add(-1, -held)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(r.Context(), timeout)
	defer cancel()
	return to.handle(p, ctx, w, c)
}

var errLargeBody = fmt.Errorf("%w: the body exceeds %d bytes", client.ErrOversized, maxBody)

func readBody(r *http.Request) ([]byte, error) {
	body, err := io.ReadAll(io.LimitReader(r.Body, maxBody+1))
	switch {
	case err != nil:
		return nil, fmt.Errorf("%w: send the whole body within %v: %v", errBadRequest, readTimeout, err)
	case len(body) > maxBody:
		return nil, errLargeBody
	}
	return body, nil
}

// parseParameters reads the query string. It refuses unknown names, so that a misspelled one is not ignored.
func parseParameters(query string, op operation) (timeout time.Duration, wantsReceipt bool, err error) {
	values, err := url.ParseQuery(query)
	if err != nil {
		return 0, false, fmt.Errorf("%w: %v", errBadRequest, err)
	}
	timeout = defaultTimeout
	for name, list := range values {
		switch {
		case len(list) > 1:
			return 0, false, fmt.Errorf("%w: specify the parameter %q once", errBadRequest, name)
		case name == "timeout":
			seconds, err := strconv.ParseFloat(list[0], 64)
			if valid := err == nil && seconds > 0 && seconds <= maxTimeout.Seconds(); !valid {
				return 0, false, fmt.Errorf("%w: timeout must be a number of seconds, above 0 and at most %v",
					errBadRequest, maxTimeout.Seconds())
			}
			timeout = time.Duration(seconds * float64(time.Second))
		case name == "receipt" && (op == opUpdate || op == opTicketedUpdate):
			if wantsReceipt, err = strconv.ParseBool(list[0]); err != nil {
				return 0, false, fmt.Errorf("%w: receipt must be true or false", errBadRequest)
			}
		default:
			return 0, false, fmt.Errorf("%w: this path has no parameter %q; omit it", errBadRequest, name)
		}
	}
	return timeout, wantsReceipt, nil
}

func respond(w http.ResponseWriter, status int, contentType string, body []byte) {
	w.Header().Set("Content-Type", contentType)
	w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	w.WriteHeader(status)
	_, _ = w.Write(body) // it fails only if the caller has gone
}

// load counts the requests in progress and the bytes of their bodies.
type load struct {
	mu              sync.Mutex
	requests, bytes int64
}

// add changes both counts, unless that would exceed a limit.
func (l *load) add(requests, bytes int64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.requests+requests > maxRequests || l.bytes+bytes > maxBodies {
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
