package clients

import (
	"context"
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
