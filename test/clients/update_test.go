package clients

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime/api"
	"github.com/primebft/prime/primetest"
)

// TestDoExecutesOnce follows the manual's action for each outcome, through a client, a follower and a replica.
func TestDoExecutesOnce(t *testing.T) {
	run(t, "partition", func(t *testing.T, c *cluster) {
		follower, _ := c.Follower()
		conns := map[string]api.Conn{"client": c.dial(1, 0).Conn(), "follower": follower.Conn(),
			"replica": c.Replica(1).Conn()}
		do := func(name string, u *api.Update, limit time.Duration, want api.Outcome) {
			ctx, cancel := context.WithTimeout(t.Context(), limit)
			defer cancel()
			_, got, err := u.Do(ctx, conns[name])
			if got != want || (ctx.Err() != nil) != (want == api.Unknown) {
				t.Fatalf("%s: %v (%v; context: %v), want %v", name, got, err, ctx.Err(), want)
			}
		}
		for name := range conns {
			do(name, &api.Update{Payload: make([]byte, 2<<20)}, time.Minute, api.NotExecuted)
			do(name, &api.Update{Payload: []byte("first")}, time.Minute, api.Executed)
		}
		c.Isolate(1, 2)
		updates := map[string]*api.Update{}
		for name := range conns {
			updates[name] = &api.Update{Payload: []byte(name)}
			do(name, updates[name], time.Second, api.Unknown)
		}
		c.Heal()
		for name, u := range updates {
			do(name, u, time.Minute, api.Executed)
			do(name, u, time.Minute, api.Executed)
		}
		count := c.executions()
		for name := range conns {
			if count[name] != 1 {
				t.Errorf("the update of the %s was executed %d times", name, count[name])
			}
		}
	}, primetest.WithReplicasSubmit())
}

// A group of goroutines cancels its context with the error of one update, which says nothing about the others.
func TestCauseOfContextIsNoOutcome(t *testing.T) {
	run(t, "replica", func(t *testing.T, c *cluster) {
		c.Isolate(1)
		for _, cause := range []error{api.ErrResultsDiffer, api.ErrResultLost, api.ErrOversized} {
			ctx, cancel := context.WithTimeoutCause(t.Context(), time.Second, cause)
			update := api.Update{Payload: []byte("update")}
			_, outcome, err := update.Do(ctx, c.Replica(1).Conn())
			cancel()
			if outcome != api.Unknown || cause != api.ErrResultsDiffer && !api.Retryable(err, true) {
				t.Errorf("%v: %v", outcome, err)
			}
		}
	}, primetest.WithReplicasSubmit())
}

// lostReply is a connection whose caller times out just after the update was executed.
type lostReply struct {
	api.Conn
	timeOut func()
}

func (c lostReply) Submit(ctx context.Context, payload []byte) (api.Result, error) {
	result, err := c.Conn.Submit(ctx, payload)
	if err != nil {
		return result, err
	}
	c.timeOut()
	return api.Result{}, &api.OutcomeUnknownError{Seq: result.Seq, Cause: context.DeadlineExceeded}
}

// A program whose key was replaced, or that fails over to another kind of Conn, calls Do with another key.
func TestUpdateIsNotRepeatedUnderAnotherKey(t *testing.T) {
	run(t, "every pair", func(t *testing.T, c *cluster) {
		follower, _ := c.Follower()
		conns := []api.Conn{c.Client().Conn(), c.Client().Conn(), follower.Conn(), c.Replica(1).Conn()}
		for i, first := range conns {
			update := api.Update{Payload: fmt.Append(nil, "update ", i)}
			ctx, timeOut := context.WithCancel(t.Context())
			if _, outcome, err := update.Do(ctx, lostReply{first, timeOut}); outcome != api.Unknown {
				t.Fatalf("conn %d: the first attempt is %v: %v", i, outcome, err)
			}
			stored := api.Update{Payload: update.Payload, Seq: update.Seq, Key: update.Key}
			for j, other := range slices.Delete(slices.Clone(conns), i, i+1) {
				for _, u := range []*api.Update{&update, &stored} {
					if _, outcome, err := u.Do(t.Context(), other); outcome != api.Unknown || !errors.Is(err, api.ErrOtherKey) {
						t.Errorf("conn %d, other %d: %v: %v", i, j, outcome, err)
					}
				}
			}
			if _, outcome, err := update.Do(t.Context(), first); outcome != api.Executed {
				t.Errorf("conn %d, same key: %v: %v", i, outcome, err)
			}
			if count := c.executions()[string(update.Payload)]; count != 1 {
				t.Errorf("conn %d: the update was executed %d times", i, count)
			}
		}
	}, primetest.WithReplicasSubmit())
}
