package cluster

import (
	"fmt"
	"testing"

	"github.com/primebft/prime"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sim/vtime"
)

// TestSubmitWhileReplicaStarts: an update that comes before the application has gone on from a checkpoint, after a
// start, waits for that and has its result. Nothing that the application is not given can have executed it.
//
//make:test-race
func TestSubmitWhileReplicaStarts(t *testing.T) { vtime.Test(t, testSubmitWhileReplicaStarts) }

func testSubmitWhileReplicaStarts(t *testing.T) {
	skipIfShort(t)
	p := newPlan(t, 0, 0, replicasSubmit)
	r := p.residents(t)[0]
	mustSubmit(t, r.Replica, "before", 5)
	p.change(t, p.current(), config.Edits{Settings: []string{"limits.sessions=20000"}})
	reach(t, r.Replica, 2)
	for want := 6; want < 16; want++ {
		if err := r.Close(); err != nil {
			t.Fatal(err)
		}
		r.open(t)
		done := make(chan error, 1)
		r.SubmitAsync(within(t), fmt.Append(nil, "at once ", want), func(_ prime.Result, err error) { done <- err })
		if err := <-done; err != nil {
			t.Fatal(err)
		}
		if got := r.ledger.wait(within(t), want); got != want {
			t.Errorf("%d updates were executed once each, and %d were submitted", got, want)
		}
	}
}
