package epochs

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/internal/sim/simtest"
)

// TestCompletionReplacesWitnesses gives a forced reconfiguration to only one of two survivors. The other must follow.
func TestCompletionReplacesWitnesses(t *testing.T) {
	simtest.NotUnderRace(t)
	t.Parallel()
	y := calmCluster(0, 0)
	y.After(time.Second, func() { y.sites[0].own(y, []byte("update")) })
	y.After(2*time.Second, func() {
		for _, s := range y.sites[2:] {
			s.Stop()
			s.gone = true
		}
		y.sealed(y.sites[:2])
	})
	y.After(3*time.Second, func() {
		from, newest, ready := y.sealed(y.sites[:2])
		if !ready {
			t.Fatal("the survivors have no checkpoint")
		}
		next, err := y.emergency(y.newest, y.sites[:2], 1, from, newest)
		if err != nil {
			t.Fatal(err)
		}
		next.called = true
		y.call(next, y.sites[:1], y.Rand)
	})
	y.After(5*time.Second, y.quieten)
	y.run()
	if r := y.result(); r.Violation != nil || r.Epochs != 1 || r.Followed != 1 {
		t.Errorf("%d epochs have ended, and %d replicas followed, want 1 and 1: %+v", r.Epochs, r.Followed, r.Violation)
	}
}

// TestSurvivorWithEmptyLog restarts a survivor with an empty log, after most of its peers are lost.
// The operators must remove it, and the others must continue.
func TestSurvivorWithEmptyLog(t *testing.T) {
	simtest.NotUnderRace(t)
	t.Parallel()
	var trace strings.Builder
	y := calmCluster(0, 0)
	y.Trace = &trace
	y.After(0, func() { y.away(y.sites[2], 2100*time.Millisecond) })
	y.After(time.Second, func() { y.sites[0].own(y, []byte("update")) })
	y.After(2*time.Second, func() {
		for _, s := range y.sites[3:] {
			s.Stop()
			s.gone = true
		}
		y.rescue(y.newest, slices.Clone(y.sites[:3]), y.Rand)
	})
	y.After(6*time.Second, y.quieten)
	y.run()
	if r := y.result(); r.Violation != nil || r.Epochs != 1 {
		t.Fatalf("%d epochs have ended, want 1: %+v", r.Epochs, r.Violation)
	}
	if !strings.Contains(trace.String(), "cannot finish its start") {
		t.Errorf("the operators did not remove the survivor:\n%s", &trace)
	}
}

// TestAbandonedChangeWithoutQuorum lets a Byzantine replica show abandoned forced reconfigurations while the others
// lack a quorum, and so look for a later epoch. Seeds rarely have such an outage before the next epoch begins.
func TestAbandonedChangeWithoutQuorum(t *testing.T) {
	simtest.NotUnderRace(t)
	t.Parallel()
	y := calmCluster(1, 0)
	for i := range 20 { // enough for a checkpoint
		y.After(time.Duration(i)*100*time.Millisecond, func() { y.sites[1].own(y, []byte("update")) })
	}
	y.After(3*time.Second, func() {
		y.withdraws()
		for _, s := range y.sites[3:] {
			y.away(s, 30*time.Second)
		}
	})
	y.After(40*time.Second, y.quieten)
	y.run()
	if r := y.result(); r.Violation != nil || r.Epochs != 0 || len(y.reigns) != 3 {
		t.Errorf("%d of %d signed epochs have begun, want 0 of 2: %+v", r.Epochs, len(y.reigns)-1, r.Violation)
	}
}
