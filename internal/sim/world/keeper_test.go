package world

import (
	"testing"
	"time"

	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/kernel"
)

// loadedPlan has a checkpoint every few ordinals, and two seconds of load that overflows a delivery queue in one.
func loadedPlan() *plan {
	p := quietPlan(1, 0)
	p.stormEnd, p.check = clock.Instant(6*time.Second), false
	p.limits.CheckpointOrdinals, p.limits.UpdateBytes, p.limits.RequestBytes = 4, 16<<10, 32<<10
	p.work = workPlan{}
	for i := range 63 {
		u := wire.Update{Client: kernel.ClientID(1), Seq: uint64(kernel.Calendar/1000) + uint64(i),
			Payload: make([]byte, 12<<10)}
		p.work.submissions = append(p.work.submissions,
			submission{at: clock.Instant(i) * clock.Instant(33*time.Millisecond), to: 1, updates: []wire.Update{u}})
	}
	return p
}

// runUntilApplied runs a plan, and requires that the application of r4 has kept up when the fault phase ends.
func runUntilApplied(t *testing.T, seed uint64, p *plan) *node {
	t.Helper()
	w, err := newWorld(&Options{Seed: seed}, p, nil)
	if err != nil {
		t.Fatal(err)
	}
	n := w.nodes[3]
	w.queue.Push(kernel.Event{At: p.stormEnd, Kind: kernel.Checkpointed, Node: 1, Do: func() {
		if s := n.App.Applier.Standing(); s.State != delivery.Following || s.Ordinal != w.nodes[0].at {
			w.fail("the cluster is at ordinal %d, and the application of r4 at %+v", w.nodes[0].at, s)
		}
	}})
	if w.run(); w.violation != nil {
		t.Fatalf("seed %d: %s", seed, w.violation.What)
	}
	return n
}

// An application hangs until its records are gone. In every other run, its fetches then fail until the cluster is idle.
//
//make:test-slow
func TestApplicationFallsBehindAndRecovers(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	for seed := range uint64(4) {
		p := loadedPlan()
		r := &p.replicas[3]
		r.slowApp, r.appliesFrom = true, clock.Instant(1700*time.Millisecond)
		r.fetchesFrom = clock.Instant(seed%2) * clock.Instant(2500*time.Millisecond)
		if n := runUntilApplied(t, seed, p); n.world.checkpoints.transfers == 0 {
			t.Errorf("seed %d: the application has needed no checkpoint", seed)
		}
	}
}

// An application without snapshots restarts from a truncated log and its history.
//
//make:test-slow
func TestRestartFromHistory(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	p := loadedPlan()
	p.disks = make([]diskPlan, 4)
	for i := range p.replicas {
		p.replicas[i].app = withoutState
	}
	for _, at := range []clock.Instant{p.stormEnd / 6, p.stormEnd / 3} {
		p.disks[3].falls = append(p.disks[3].falls, fall{at: at, back: at.Add(time.Millisecond), power: true})
	}
	if n := runUntilApplied(t, 1, p); n.Settings.Log.Start.Ordinal == 0 || n.Log.Extent().First == 1 {
		t.Errorf("the log was not truncated: %+v", n.Log.Extent())
	}
}
