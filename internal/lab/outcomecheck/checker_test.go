package outcomecheck

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/primebft/prime/api"
	"github.com/primebft/prime/app"
)

// call is a Submit during which some numbers are executed, each at the ordinal of the same value.
type call struct {
	api.Conn
	payload  string
	executes []uint64
	result   uint64 // the number whose result it returns
	err      error
	checker  *Checker
}

func (c call) Submit(context.Context, []byte) (api.Result, error) {
	for _, seq := range c.executes {
		c.checker.Execute(app.Record{Ordinal: seq, Seq: seq, Payload: []byte(c.payload)}, nil)
	}
	return api.Result{Ordinal: c.result, Seq: c.result}, c.err
}

func TestFalseOutcomes(t *testing.T) {
	unknown := func(seq uint64) error { return &api.OutcomeUnknownError{Seq: seq, Cause: api.ErrOversized} }
	one, both := []uint64{1}, []uint64{1, 2}
	first := call{executes: one, result: 1}
	for name, x := range map[string]struct {
		calls []call
		want  string
	}{
		"unknown, executed later": {[]call{{err: unknown(1)}, {executes: both, result: 2}}, "<nil>"},
		"unknown, never executed": {[]call{{err: unknown(1)}}, "<nil>"},
		"refused, and repeated":   {[]call{{err: api.ErrOverloaded}, first}, "<nil>"},
		"needs a reassignment":    {[]call{{err: api.ErrResultLost}, {executes: both, result: 1}}, "<nil>"},
		"refused, executed later": {[]call{{err: api.ErrOversized}, {executes: both, result: 2}}, "as not executed"},
		"under two numbers":       {[]call{{executes: both, result: 2}}, "twice"},
		"under another number":    {[]call{{executes: one, err: unknown(2)}}, "twice"},
		"no number":               {[]call{{err: api.ErrOutcomeUnknown}}, "lacks the number"},
		"an invented result":      {[]call{{result: 1}}, "acknowledged, but not executed"},
		"an earlier result":       {[]call{first, {result: 1}}, "another update"},
		"another payload":         {[]call{first, {payload: "other", result: 1}}, "another update"},
		"one execution for two":   {[]call{{err: api.ErrResultLost}, first}, "no execution of its own"},
	} {
		c := New()
		for _, call := range x.calls {
			call.checker = c
			c.Submit(t.Context(), Caller{Conn: call}, []byte(call.payload))
		}
		if err := c.Check(); !strings.Contains(fmt.Sprint(err), x.want) || (err == nil) != (x.want == "<nil>") {
			t.Errorf("%s: got %v, want %q", name, err, x.want)
		}
	}
}

func TestOnlyRollbackAllowsSecondExecution(t *testing.T) {
	for kept, valid := range map[uint64]bool{4: true, 5: false} {
		c := New()
		c.Submit(t.Context(), Caller{Conn: call{checker: c, executes: []uint64{5}, result: 5}}, nil)
		c.Rollback(1, kept)
		c.Execute(app.Record{Epoch: 1, Ordinal: 6, Seq: 5}, nil)
		if err := c.Check(); (err == nil) != valid {
			t.Errorf("after a rollback to ordinal %d: %v", kept, err)
		}
	}
}
