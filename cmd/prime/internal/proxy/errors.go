package proxy

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/primebft/prime/api"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/internal/rpc/outcome"
)

// The proxy's own errors.
var (
	errBadRequest = errors.New("invalid request")
	errToken      = errors.New(`the token is missing or wrong; send the header "Authorization: Bearer TOKEN"`)
	errBrowser    = errors.New("requests from web pages are refused; omit the headers Origin and Sec-Fetch-Site")
	errNotFound   = errors.New("no such path; use /v1/updates, /v1/tickets, /v1/queries, /readyz or /metrics")
	errAdminOnly  = errors.New("--admin serves only /readyz and /metrics; send other requests to --socket or --listen")
	errMethod     = errors.New("wrong method")
	errBusy       = errors.New("the proxy has too many requests in progress; retry later")
	errNoQuorum   = errors.New("the proxy is not connected to a quorum of replicas; see its log")
	errRevoked    = errors.New("the cluster no longer admits the proxy's key; ask an operator to add it")
	errStalled    = errors.New("the cluster returns no results")
	errNoOrdering = errors.New("the replicas report that they cannot order updates; run prime status")
	errStopping   = errors.New("the proxy is stopping; repeat the request at another proxy, or after the restart")
	errNoReceipt  = errors.New("the update was executed, but its receipt is not available; retry with the ticket")

	errRolledBack = errors.New("the cluster has rolled back updates that this proxy had acknowledged; see its log, " +
		"tell an operator, and restart the proxy to accept the loss")
	errManyWaiting = fmt.Errorf("%w; at most %d queries, with %d bytes of payloads, may wait for an ordinal", errBusy,
		maxWaiting, maxWaitingBytes)
	errReceiptsOff = errors.New("this proxy does not collect receipts; start it with --receipts")
	errWrongTicket = errors.New("the ticket is malformed, or belongs to another payload, client key or cluster; " +
		"send the ticket with its own payload; if the cluster was restored or the key replaced since, the update may " +
		"have been executed, so query the state before you take a new ticket")
)

// resumable is an error after which the caller can repeat its update with a ticket.
type resumable struct {
	error
	ticket string
}

func (r *resumable) Unwrap() error { return r.error }

// execution says whether an update was executed.
type execution string

const (
	executedYes     execution = "yes"
	executedNo      execution = "no"      // and it never will be
	executedUnknown execution = "unknown" // it may have been, or may be later
)

// errorKind gives the errors that match cause their status and code.
type errorKind struct {
	cause  error
	status int
	code   string
}

// errorKinds is searched in order. Callers repeat a request with a ticket after 429, 503 and 504, so only temporary
// errors have those statuses.
var errorKinds = []errorKind{
	{errBadRequest, http.StatusBadRequest, "bad-request"},
	{errToken, http.StatusUnauthorized, "unauthorized"},
	{errBrowser, http.StatusForbidden, "browser"},
	{errNotFound, http.StatusNotFound, "not-found"},
	{errAdminOnly, http.StatusNotFound, "not-found"},
	{errMethod, http.StatusMethodNotAllowed, "wrong-method"},
	{errWrongTicket, http.StatusUnprocessableEntity, "wrong-ticket"},
	{errBusy, http.StatusTooManyRequests, "busy"},
	{errNoQuorum, http.StatusServiceUnavailable, "unavailable"},
	{errNoOrdering, http.StatusServiceUnavailable, "unavailable"},
	{errStalled, http.StatusServiceUnavailable, "unavailable"},
	{client.ErrGivenUp, http.StatusBadGateway, "rolled-back"},
	{errNoReceipt, http.StatusServiceUnavailable, "no-receipt"},
	{errReceiptsOff, http.StatusNotImplemented, "unsupported"},
	{errors.ErrUnsupported, http.StatusNotImplemented, "unsupported"},
	{client.ErrQueriesUnsupported, http.StatusNotImplemented, "unsupported"},
	{client.ErrResultsDiffer, http.StatusBadGateway, "results-differ"},
	{client.ErrAnswerTooLarge, http.StatusBadGateway, "answer-too-large"},
	{client.ErrResultLost, http.StatusGone, "result-lost"},
	{client.ErrSessionExpired, http.StatusGone, "expired"},
	{client.ErrNotAdmitted, http.StatusForbidden, "not-admitted"},
	{client.ErrNotReader, http.StatusForbidden, "not-a-reader"},
	{client.ErrOversized, http.StatusRequestEntityTooLarge, "too-large"},
	{client.ErrBadSignature, http.StatusUnprocessableEntity, "refused"},
	{client.ErrNoQuery, http.StatusUnprocessableEntity, "not-a-query"},
	{client.ErrQueryFailed, http.StatusUnprocessableEntity, "query-failed"},
	{client.ErrOverloaded, http.StatusServiceUnavailable, "overloaded"},
	{outcome.ErrCongested, http.StatusServiceUnavailable, "overloaded"},
	{context.DeadlineExceeded, http.StatusGatewayTimeout, "timeout"},
}

// errorBody is the JSON of every error response.
type errorBody struct {
	Code     string    `json:"error"`
	Executed execution `json:"executed"`
	Message  string    `json:"message"`
	Ticket   string    `json:"ticket,omitempty"`
}

// describe returns the response to a failed request.
func describe(op operation, err error) (status int, body errorBody) {
	kind := kindOf(err)
	body = errorBody{Code: kind.code, Executed: executionAfter(op, err), Message: err.Error()}
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, errStalled) {
		body.Message += "; prime status --dir DIR shows whether the replicas and their applications run"
	}
	if r, ok := errors.AsType[*resumable](err); ok {
		body.Ticket = r.ticket
	}
	return kind.status, body
}

func kindOf(err error) errorKind {
	for _, kind := range errorKinds {
		if errors.Is(err, kind.cause) {
			return kind
		}
	}
	return errorKind{err, http.StatusServiceUnavailable, "unavailable"}
}

// executionAfter says what became of the update of a failed request.
func executionAfter(op operation, err error) execution {
	if op != opUpdate && op != opTicketedUpdate {
		return executedNo
	}
	switch verdict := api.OutcomeOf(err, op == opTicketedUpdate); {
	case verdict == api.Executed, errors.Is(err, errNoReceipt):
		return executedYes
	case verdict == api.NotExecuted:
		return executedNo
	}
	return executedUnknown
}
