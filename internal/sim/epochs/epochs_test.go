package epochs

import (
	"fmt"
	"testing"

	"github.com/primebft/prime/internal/sim/simtest"
)

// TestEpochs changes ten clusters, several times each, in the middle of storms, and two that once failed: a removed
// replica left with the only state, and a leader that started again forgot what it had proposed.
func TestEpochs(t *testing.T) {
	simtest.NotUnderRace(t)
	t.Parallel()
	for _, seed := range []uint64{1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 1585, 2493} {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			o := Options{Seed: seed}
			r := Run(o)
			if r.Violation != nil {
				t.Fatalf("%s at %v: %s\n%s", r.Cluster, r.Violation.At, r.Violation.What, o.Replay())
			}
			if r.Epochs < 2 || r.Updates == 0 {
				t.Errorf("too little happens: %+v", r)
			}
		})
	}
}

// TestOneSeedOneDynasty changes a cluster twice, and expects the same.
func TestOneSeedOneDynasty(t *testing.T) {
	t.Parallel()
	if a, b := Run(Options{Seed: 3}), Run(Options{Seed: 3}); a != b {
		t.Errorf("%+v, then %+v", a, b)
	}
}

// TestAmnesia: the judges of dynasties see it when replicas that have lost their disk go on as if they were new.
func TestAmnesia(t *testing.T) {
	simtest.NotUnderRace(t)
	t.Parallel()
	for seed := uint64(1); seed <= 400; seed++ {
		if r := Run(Options{Seed: seed, Amnesia: true}); r.Violation != nil {
			t.Logf("seed %d: %s", seed, r.Violation.What)
			return
		}
	}
	t.Error("nobody notices")
}

// TestResets: clusters whose replicas remember nothing begin anew in the middle of storms, and after them.
func TestResets(t *testing.T) {
	simtest.NotUnderRace(t)
	t.Parallel()
	resets := 0
	for seed := uint64(1); seed <= 20; seed++ {
		o := Options{Seed: seed, Resets: true}
		r := Run(o)
		if r.Violation != nil {
			t.Fatalf("%s at %v: %s\n%s", r.Cluster, r.Violation.At, r.Violation.What, o.Replay())
		}
		resets += r.Epochs
	}
	if resets < 20 {
		t.Errorf("only %d clusters began anew", resets)
	}
	for seed := uint64(1); seed <= 400; seed++ {
		if r := Run(Options{Seed: seed, Resets: true, Amnesia: true}); r.Violation != nil {
			t.Logf("seed %d: %s", seed, r.Violation.What)
			return
		}
	}
	t.Error("nobody notices replicas that go on although they have forgotten what they signed")
}

// TestRenewedInTurn renews every replica of a cluster three times, some of them compromised. Others are meanwhile.
func TestRenewedInTurn(t *testing.T) {
	simtest.NotUnderRace(t)
	t.Parallel()
	for seed := uint64(1); seed <= 8; seed++ { // until one run has every kind of event
		o := Options{Seed: seed, Long: true}
		p := drawEpochs(o.Seed)
		p.drawCleaning(&o)
		p.rounds = 3
		y := newDynasty(&o, p)
		y.run()
		r := y.result()
		if r.Violation != nil {
			t.Fatalf("%s at %v: %s\n%s", r.Cluster, r.Violation.At, r.Violation.What, o.Replay())
		}
		if r.Renewed >= 12 && min(r.Cleaned, r.Leaders, r.Together, r.Strained) > 0 && r.Held >= 4*r.Renewed {
			return
		}
		t.Logf("too little happens: %+v", r)
	}
	t.Error("no run has every kind of event")
}

// TestEpochEndsBetweenInspections: in this cluster an epoch ends and the next begins just after the checker has given
// its probes to the cores. The checker must submit them again.
func TestEpochEndsBetweenInspections(t *testing.T) {
	simtest.NotUnderRace(t)
	t.Parallel()
	if r := Run(Options{Seed: 1321, Mixed: true}); r.Violation != nil {
		t.Error(r.Violation.What)
	}
}
