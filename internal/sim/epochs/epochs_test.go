package epochs

import (
	"fmt"
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sim/check"
	"github.com/primebft/prime/internal/sim/simtest"
)

// TestEpochs reconfigures ten clusters several times each, during faults.
func TestEpochs(t *testing.T) {
	simtest.NotUnderRace(t)
	t.Parallel()
	for seed := uint64(1); seed <= 10; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			o := Options{Seed: seed}
			report := Run(o)
			if report.Violation != nil {
				t.Fatalf("%s at %v: %s\n%s", report.Cluster, report.Violation.At, report.Violation.What, o.Replay())
			}
			if report.Epochs < 2 || report.Updates == 0 {
				t.Errorf("too little happens: %+v", report)
			}
		})
	}
}

// TestDeterminism runs a seed twice.
func TestDeterminism(t *testing.T) {
	t.Parallel()
	if a, b := Run(Options{Seed: 3}), Run(Options{Seed: 3}); a != b {
		t.Errorf("%+v, then %+v", a, b)
	}
}

// TestAmnesia checks that a violation is found if replicas that have lost their disks continue as if they were new.
func TestAmnesia(t *testing.T) {
	simtest.NotUnderRace(t)
	t.Parallel()
	for seed := uint64(1); seed <= 400; seed++ {
		if report := Run(Options{Seed: seed, Amnesia: true}); report.Violation != nil {
			t.Logf("seed %d: %s", seed, report.Violation.What)
			return
		}
	}
	t.Error("nobody notices")
}

// TestResets resets ephemeral clusters during and after the fault phase.
func TestResets(t *testing.T) {
	simtest.NotUnderRace(t)
	t.Parallel()
	resets, rotations := 0, 0
	for seed := uint64(1); seed <= 20; seed++ {
		o := Options{Seed: seed, Resets: true}
		report := Run(o)
		if report.Violation != nil {
			t.Fatalf("%s at %v: %s\n%s", report.Cluster, report.Violation.At, report.Violation.What, o.Replay())
		}
		resets, rotations = resets+report.Epochs-report.Renewed, rotations+report.Renewed
	}
	if resets < 20 || rotations < 5 {
		t.Errorf("only %d resets and %d key rotations", resets, rotations)
	}
	for seed := uint64(1); seed <= 400; seed++ {
		if report := Run(Options{Seed: seed, Resets: true, Amnesia: true}); report.Violation != nil {
			t.Logf("seed %d: %s", seed, report.Violation.What)
			return
		}
	}
	t.Error("nobody notices replicas that go on although they have forgotten what they signed")
}

// stableCluster returns six replicas to which nothing happens unless the test causes it.
func stableCluster(byzantine, rounds int) *simulation {
	p := drawPlan(1)
	p.first.F, p.first.K, p.first.Rules = 1, 1, config.NewestRules
	p.byzantine, p.rounds, p.changes = byzantine, rounds, 0
	p.stableAt, p.scripted = 0, true
	s := newSimulation(&Options{Seed: 1}, p)
	s.After(0, s.submit)
	return s
}

// TestRenewedInTurn rotates the keys of a correct and a compromised replica at once, one of which leads. Then it
// rejuvenates every replica three times.
func TestRenewedInTurn(t *testing.T) {
	simtest.NotUnderRace(t)
	t.Parallel()
	s := stableCluster(1, 3)
	s.After(time.Second, func() {
		victim := s.newest.machines[s.newest.leader().Index()]
		if victim.Byzantine() {
			victim = s.machines[1]
		}
		s.rejuvenate(victim)
		victim.dir.identityOnly = true // so that it needs a new key even if the other rotation comes first
		s.rejuvenate(s.newest.attacker())
		s.stabilize()
	})
	s.run()
	report := s.result()
	if report.Violation != nil {
		t.Fatalf("%s at %v: %s", report.Cluster, report.Violation.At, report.Violation.What)
	}
	if report.Renewed < 12 || min(report.Cleaned, report.Leaders, report.Together, report.Strained) == 0 ||
		report.Held < 4*report.Renewed {
		t.Errorf("too little happens: %+v", report)
	}
}

// TestEpochEndsBetweenInspections: a probe of the checker is lost, and another epoch begins before its next
// inspection. The checker must submit its probes again.
func TestEpochEndsBetweenInspections(t *testing.T) {
	simtest.NotUnderRace(t)
	t.Parallel()
	s := stableCluster(0, 0)
	s.After(time.Second, func() {
		victim := s.newest.machines[s.newest.leader().Index()+1]
		s.rejuvenate(victim)
		s.checker.probes, s.checker.probedIn = map[check.UpdateKey]*probe{{Seq: 1}: {victim, s.Now}}, s.newest
	})
	s.After(10*time.Second, s.stabilize)
	s.run()
	if report := s.result(); report.Violation != nil || report.Epochs != 1 {
		t.Errorf("%d epochs have ended: %+v", report.Epochs, report.Violation)
	}
}
