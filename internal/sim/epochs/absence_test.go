package epochs

import (
	"slices"
	"strings"
	"testing"

	"github.com/primebft/prime/internal/sim/simtest"
)

// prunedCluster returns the first absence after a seed that meets a condition, with pruned histories.
func prunedCluster(after uint64, suits func(*absence) bool) *absence {
	for seed := after + 1; ; seed++ {
		a, _ := newAbsence(Options{Seed: seed}, nil)
		if suits(a) {
			a.pruned = true
			return a
		}
	}
}

// TestNoSkipOverRollback returns a member whose last ordinals a pruned forced change has discarded. It must wait for
// the operators. Few seeds combine these conditions.
func TestNoSkipOverRollback(t *testing.T) {
	simtest.NotUnderRace(t)
	t.Parallel()
	a := prunedCluster(0, func(a *absence) bool { return a.plan.first.K == 1 && a.plan.byzantine == 0 })
	correct := a.correctMachines()
	absent, survivors := correct[:4], correct[4:]
	members := append(slices.Clone(survivors), a.addMachine(false), absent[0])
	a.play(script{func() { a.isolate(survivors) }, func() { a.stop(absent...) }, func() { a.force(survivors, members) },
		a.reconfigure, a.startAbsent})
	if a.Violation != nil || a.wiped != 1 {
		t.Errorf("operators recovered %d replicas, want 1: %+v", a.wiped, a.Violation)
	}
}

// TestSkipDespiteForgedLedger makes r1 Byzantine, because a returning replica reads the ledger of r1 first.
func TestSkipDespiteForgedLedger(t *testing.T) {
	simtest.NotUnderRace(t)
	t.Parallel()
	var seed uint64
	for range 6 { // the order of the answers varies
		a := prunedCluster(seed, func(a *absence) bool { return a.newest.machines[0].Byzantine() })
		seed = a.Seed
		m := a.correctMachines()[0]
		a.play(script{func() { a.stop(m) }, a.reconfigure, a.reconfigure, func() {
			a.startAbsent()
			a.replayer.withheld = 2
		}})
		if a.Violation != nil || m.dir.skippedTo != a.newest {
			t.Errorf("the replica did not skip to the last epoch and resume: %+v", a.Violation)
		}
	}
}

// TestAbsenceWithRepeatedForce runs the first script in which the operators abandon a forced change and make another.
func TestAbsenceWithRepeatedForce(t *testing.T) {
	simtest.NotUnderRace(t)
	t.Parallel()
	for seed := uint64(2 * absenceEvery); seed < 100*absenceEvery; seed += 4 * absenceEvery {
		var trace strings.Builder
		if report := runAbsence(Options{Seed: seed, Trace: &trace}, nil); report.Violation != nil {
			t.Fatalf("%+v\n%s", report.Violation, &trace)
		}
		if strings.Contains(trace.String(), "operators abandon their change") {
			return
		}
	}
	t.Error("the operators never abandon a change")
}
