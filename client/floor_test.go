package client_test

import (
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime/api"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/rpc/gateway/gatewaytest"
	"github.com/primebft/prime/internal/sim/vtime"
)

// atOrdinal makes a replica answer from the state after an ordinal.
func atOrdinal(a *answer, ordinal uint64) {
	*a = answer{Marked: true, Mark: ordinal, AsOf: ordinal, Status: clientwire.Answered, Result: []byte{byte(ordinal)}}
}

// r1 is Byzantine, and r2 is slow. They make f+1 replicas that are behind, and answer first.
func TestSlowAndByzantineReplicaProveNoRollback(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		cluster := readable(t, four(), true, func(i int, q query, a *answer) {
			switch {
			case i == 0 && q.Number == 1: // nor can it raise the floor
				atOrdinal(a, 20)
				a.AsOf = 1000
			case i < 2:
				atOrdinal(a, 8)
			default:
				<-time.After(time.Duration(i) * 10 * time.Millisecond)
				atOrdinal(a, 20)
			}
		})
		c := dial(t, configOf(cluster, "alice"))
		for range 3 {
			if a, err := c.Query(t.Context(), nil); err != nil || a.Ordinal != 20 {
				t.Errorf("%+v, %v", a, err)
			}
		}
	})
}

func TestRollbackFailsAllCalls(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		var ordinal atomic.Uint64
		ordinal.Store(20)
		cluster := readable(t, four(), true, func(_ int, q query, a *answer) {
			if atOrdinal(a, ordinal.Load()); string(q.Payload) == "unanswered" {
				a.Status = 0
			}
		})
		for _, r := range cluster.Replicas {
			r.OnSubmit = func(wire.Update) error { return gatewaytest.ErrSwallow }
		}
		c, ctx := dial(t, configOf(cluster, "alice")), t.Context()
		if _, err := c.Query(ctx, nil); err != nil {
			t.Fatal(err)
		}
		inFlight, err := c.SubmitAsync(ctx, []byte("x"))
		if err != nil {
			t.Fatal(err)
		}
		time.AfterFunc(100*time.Millisecond, func() {
			ordinal.Store(8)
			_, _ = c.Query(ctx, nil)
			ordinal.Store(26) // the error outlasts its evidence
		})
		want := func(call string, err error, resumed bool, outcome api.Outcome) {
			if !errors.Is(err, client.ErrGivenUp) || api.OutcomeOf(err, resumed) != outcome {
				t.Errorf("%s: %v, want a rollback and the outcome %q", call, err, outcome)
			}
		}
		_, err = c.Query(ctx, []byte("unanswered"))
		want("the waiting query", err, false, api.NotExecuted)
		_, err = inFlight.Result()
		want("the update in flight", err, false, api.Unknown)
		<-time.After(time.Second)
		_, err = c.Resume(ctx, inFlight.Seq(), []byte("x"))
		want("Resume", err, true, api.Unknown)
		for call, do := range map[string]func() error{
			"Query":         func() error { _, err := c.Query(ctx, nil); return err },
			"Submit":        func() error { _, err := c.Submit(ctx, nil, client.Urgent()); return err },
			"SubmitOrdered": func() error { return c.SubmitOrdered(ctx, numberedLines(2), nil) },
			"Reserve":       func() error { _, err := c.Reserve(ctx); return err },
			"Renumber":      func() error { return c.Renumber(ctx) },
			"Err":           c.Err,
		} {
			want(call, do(), false, api.NotExecuted)
		}
	})
}
