package primetest_test

import (
	"context"
	"iter"
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/primetest"
)

// watch returns a function that reads a replica's events until it has seen all of the given kinds, in any order. It
// returns the last event of the first kind. Leader events without a leader do not count.
func watch(t *testing.T, r *prime.Replica) func(kinds ...prime.EventKind) prime.Event {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	next, stop := iter.Pull(r.Events(ctx))
	t.Cleanup(func() { cancel(); stop() })
	return func(kinds ...prime.EventKind) (found prime.Event) {
		t.Helper()
		for first := kinds[0]; len(kinds) > 0; {
			e, ok := next()
			if !ok {
				t.Fatalf("the events ended before %v", kinds)
			}
			if e.Kind == prime.EventLeader && e.Replica == 0 {
				continue
			}
			if e.Kind == first {
				found = e
			}
			kinds = slices.DeleteFunc(kinds, func(k prime.EventKind) bool { return k == e.Kind })
		}
		return found
	}
}

// TestEvents causes each kind of event at a real replica.
func TestEvents(t *testing.T) { vtime.Test(t, testEvents) }

func testEvents(t *testing.T) {
	long(t)
	c := primetest.New(t, newCounter, primetest.WithConfig(func(c *config.Cluster, _ *config.Node) {
		c.Limits.OrdinalWindow, c.Limits.CheckpointOrdinals = 16, 32
	}))
	conn, r := c.Client(), c.Replica(4)
	await := watch(t, r)
	if e := await(prime.EventEpoch, prime.EventLeader, prime.EventQuorum, prime.EventCaughtUp); e.Replica != 4 {
		t.Errorf("the first event is %v", e)
	}

	c.Isolate(4)
	await(prime.EventQuorumLost)
	for range 60 {
		add(t, conn, 1, client.Via(1))
	}
	c.Heal()
	await(prime.EventQuorum, prime.EventBehind)
	await(prime.EventCaughtUp)
	wantTotal(t, c, 60, 4)

	old := c.Leader()
	if old == 4 { // after view changes on a slow machine
		c.Isolate(4)
		c.WaitNewLeader(4)
		c.Heal()
		old = c.WaitNewLeader(4)
	}
	c.Attack(old, "equivocate")
	c.Wait("the proof", func() bool {
		_, _ = conn.SubmitAsync(t.Context(), []byte("0"), client.Via(old))
		return len(r.Status().Blacklist) > 0
	})
	if e := await(prime.EventFaulty); e.Replica != old {
		t.Errorf("got %v, want r%d", e, old)
	}
	c.WaitNewLeader(old)
	if e := watch(t, r)(prime.EventLeader, prime.EventFaulty); e.Replica == old || e.View < 2 {
		t.Errorf("a new reader starts with %v", e)
	}

	c.Replace(old)
	if e := await(prime.EventEpoch); e.Epoch != 2 {
		t.Errorf("got %v, want epoch 2", e)
	}
	if e := await(prime.EventLeader); e.Epoch != 2 {
		t.Errorf("got %v, want a leader of epoch 2", e)
	}

	for range r.Events(t.Context()) {
		c.Kill(4) // the loop must end by itself
	}
	for e := range r.Events(t.Context()) {
		t.Errorf("a stopped replica yields %v", e)
	}
}
