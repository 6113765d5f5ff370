package api_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/api"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/follow"
)

func unknown(cause error) error { return &client.OutcomeUnknownError{Seq: 7, Cause: cause} }

// TestEveryErrorHasAnAction pins the outcome and the advice for each documented error. Package outcomecheck compares
// the outcomes with what clusters execute.
func TestEveryErrorHasAnAction(t *testing.T) {
	const (
		executed = "executed"
		submit   = "not executed, retry"
		report   = "not executed"
		resume   = "unknown, retry"
		read     = "unknown"
	)
	for _, c := range []struct {
		errs                     []error
		fromSubmit, fromResume   string
		causeSubmit, causeResume string // as the cause of an unknown outcome
	}{
		{[]error{api.ErrResultsDiffer, client.ErrResultsDiffer}, executed, executed, executed, executed},
		{[]error{api.ErrResultLost, client.ErrResultLost, prime.ErrResultLost}, executed, executed, resume, read},
		{[]error{api.ErrOverloaded, client.ErrOverloaded, prime.ErrOverloaded, context.Canceled,
			context.DeadlineExceeded}, submit, resume, resume, resume},
		{[]error{api.ErrSessionExpired, client.ErrSessionExpired, prime.ErrSessionExpired,
			errors.Join(client.ErrSessionExpired, context.DeadlineExceeded)}, submit, read, resume, read},
		{[]error{api.ErrOversized, client.ErrOversized, prime.ErrOversized, api.ErrClosed, client.ErrClosed,
			prime.ErrClosed, follow.ErrClosed, client.ErrNotAdmitted, client.ErrBadSignature, prime.ErrApplication,
			prime.ErrExcluded, prime.ErrReplicaUpdates, prime.ErrFalseDecision, prime.ErrCrashed, follow.ErrDiverged,
			errors.New("another error")}, report, read, resume, read},
	} {
		for _, err := range c.errs {
			checkAction(t, err, c.fromSubmit, c.fromResume)
			checkAction(t, fmt.Errorf("wrapped: %w", err), c.fromSubmit, c.fromResume)
			for _, wrapped := range []error{unknown(err), &api.OutcomeUnknownError{Cause: err},
				&prime.OutcomeUnknownError{Cause: err}} {
				checkAction(t, wrapped, c.causeSubmit, c.causeResume)
			}
		}
	}
	checkAction(t, nil, executed, executed)
	checkAction(t, api.ErrOutcomeUnknown, resume, read)
}

func checkAction(t *testing.T, err error, fromSubmit, fromResume string) {
	t.Helper()
	for resumed, want := range map[bool]string{false: fromSubmit, true: fromResume} {
		got := api.OutcomeOf(err, resumed).String()
		if api.Retryable(err, resumed) {
			got += ", retry"
		}
		if got != want {
			t.Errorf("%v (resumed: %v): got %q, want %q", err, resumed, got, want)
		}
	}
}

// scripted is a Conn that returns its errors in order, and then repeats the last one.
type scripted struct {
	api.Conn
	errs  []error
	calls []uint64 // the number of each Resume, or 0 for Submit
}

func (s *scripted) Submit(ctx context.Context, payload []byte) (api.Result, error) {
	return s.Resume(ctx, 0, payload)
}

func (s *scripted) Resume(_ context.Context, seq uint64, payload []byte) (api.Result, error) {
	s.calls = append(s.calls, seq)
	if err := s.errs[min(len(s.calls), len(s.errs))-1]; err != nil {
		return api.Result{}, err
	}
	return api.Result{Value: payload}, nil
}

func TestDo(t *testing.T) {
	timeout := unknown(context.DeadlineExceeded)
	for name, c := range map[string]struct {
		errs         []error
		first, again string // the outcome and all calls so far, after each of two calls of Do
	}{
		"success":     {[]error{nil}, "executed [0]", "executed [0]"},
		"lost result": {[]error{api.ErrResultLost}, "executed [0]", "executed [0]"},
		"refusals":    {[]error{api.ErrOverloaded, api.ErrSessionExpired, nil}, "executed [0 0 0]", "executed [0 0 0]"},
		"too large":   {[]error{api.ErrOversized}, "not executed [0]", "not executed [0 0]"},
		"timeout":     {[]error{timeout, api.ErrOverloaded, nil}, "executed [0 7 7]", "executed [0 7 7]"},
		"expired":     {[]error{timeout, api.ErrSessionExpired}, "unknown [0 7]", "unknown [0 7 7]"},
		"closed":      {[]error{unknown(api.ErrClosed), api.ErrClosed, nil}, "unknown [0 7]", "executed [0 7 7]"},
		"no number":   {[]error{api.ErrOutcomeUnknown}, "unknown [0]", "unknown [0]"},
		"deadline":    {[]error{timeout}, "unknown [0 7 7]", "unknown [0 7 7 7 7 7]"},
	} {
		synctest.Test(t, func(t *testing.T) {
			conn, update := &scripted{errs: c.errs}, api.Update{Payload: []byte("x")}
			for _, want := range []string{c.first, c.again} {
				ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
				result, outcome, err := update.Do(ctx, conn)
				cancel()
				if got := fmt.Sprint(outcome, conn.calls); got != want {
					t.Errorf("%s: got %s, want %s", name, got, want)
				}
				last := c.errs[min(len(conn.calls), len(c.errs))-1]
				if !errors.Is(err, last) || (err == nil) != (string(result.Value) == "x") {
					t.Errorf("%s: got %q, %v; want the error %v", name, result.Value, err, last)
				}
				if alone := api.OutcomeOf(err, false); alone != outcome {
					t.Errorf("%s: the outcome is %q, but the error %q alone means %q", name, outcome, err, alone)
				}
			}
		})
	}
}
