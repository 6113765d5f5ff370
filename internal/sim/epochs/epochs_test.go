package epochs

import (
	"fmt"
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sim/check"
	"github.com/primebft/prime/internal/sim/simtest"
)

// TestEpochs changes ten clusters, several times each, in the middle of storms.
func TestEpochs(t *testing.T) {
	simtest.NotUnderRace(t)
	t.Parallel()
	for seed := uint64(1); seed <= 10; seed++ {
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
	resets, rotations := 0, 0
	for seed := uint64(1); seed <= 20; seed++ {
		o := Options{Seed: seed, Resets: true}
		r := Run(o)
		if r.Violation != nil {
			t.Fatalf("%s at %v: %s\n%s", r.Cluster, r.Violation.At, r.Violation.What, o.Replay())
		}
		resets, rotations = resets+r.Epochs-r.Renewed, rotations+r.Renewed
	}
	if resets < 20 || rotations < 5 {
		t.Errorf("only %d resets and %d key rotations", resets, rotations)
	}
	for seed := uint64(1); seed <= 400; seed++ {
		if r := Run(Options{Seed: seed, Resets: true, Amnesia: true}); r.Violation != nil {
			t.Logf("seed %d: %s", seed, r.Violation.What)
			return
		}
	}
	t.Error("nobody notices replicas that go on although they have forgotten what they signed")
}

// calmCluster returns six replicas to which nothing happens unless the test causes it.
func calmCluster(byzantine, rounds int) *dynasty {
	p := drawEpochs(1)
	p.first.F, p.first.K, p.first.Rules = 1, 1, config.NewestRules
	p.liars, p.rounds, p.changes = byzantine, rounds, 0
	p.storm, p.bare = 0, true
	y := newDynasty(&Options{Seed: 1}, p)
	y.After(0, y.submit)
	return y
}

// TestRenewedInTurn rotates the keys of a correct and a compromised replica at once, one of which leads. Then it
// rejuvenates every replica three times.
func TestRenewedInTurn(t *testing.T) {
	simtest.NotUnderRace(t)
	t.Parallel()
	y := calmCluster(1, 3)
	y.After(time.Second, func() {
		victim := y.newest.sites[y.newest.leader().Index()]
		if victim.Byzantine() {
			victim = y.sites[1]
		}
		y.takeAway(victim)
		victim.bare = true // so that it needs a new key even if the other rotation comes first
		y.takeAway(y.newest.liar())
		y.quieten()
	})
	y.run()
	r := y.result()
	if r.Violation != nil {
		t.Fatalf("%s at %v: %s", r.Cluster, r.Violation.At, r.Violation.What)
	}
	if r.Renewed < 12 || min(r.Cleaned, r.Leaders, r.Together, r.Strained) == 0 || r.Held < 4*r.Renewed {
		t.Errorf("too little happens: %+v", r)
	}
}

// TestEpochEndsBetweenInspections: a probe of the checker is lost, and another epoch begins before its next
// inspection. The checker must submit its probes again.
func TestEpochEndsBetweenInspections(t *testing.T) {
	simtest.NotUnderRace(t)
	t.Parallel()
	y := calmCluster(0, 0)
	y.After(time.Second, func() {
		victim := y.newest.sites[y.newest.leader().Index()+1]
		y.takeAway(victim)
		y.court.held, y.court.heldIn = map[check.UpdateKey]*pledge{{Seq: 1}: {victim, y.Now}}, y.newest
	})
	y.After(10*time.Second, y.quieten)
	y.run()
	if r := y.result(); r.Violation != nil || r.Epochs != 1 {
		t.Errorf("%d epochs have ended: %+v", r.Epochs, r.Violation)
	}
}
