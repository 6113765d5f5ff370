package world

import (
	"bytes"
	"flag"
	"testing"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/sim/simtest"
)

// newReplica stands for correct replicas, in worlds that a test plans.
var newReplica func(core.Config) (core.Machine, error)

var seeds = flag.Int("seeds", 10, "worlds that TestSeeds runs")

// TestSeeds runs worlds and expects no violation.
func TestSeeds(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	last := uint64(*seeds)
	if simtest.UnderRace {
		last = min(last, 3)
	}
	for seed := uint64(1); seed <= last; seed++ {
		r := Run(Options{Seed: seed})
		if r.Violation != nil {
			t.Errorf("seed %d (%s) at %v: %s\n%s", seed, r.World, r.Violation.At, r.Violation.What, r.Replay())
		}
	}
}

// TestRelease1 runs a few worlds with the rules of release 1, whose clusters go on: what is around the core has to fit
// those as well.
func TestRelease1(t *testing.T) {
	simtest.NotUnderRace(t)
	t.Parallel()
	restarts, reborn := 0, 0
	for seed := uint64(1); seed <= 6; seed++ {
		for _, disks := range []bool{false, true} {
			r := Run(Options{Seed: seed, Rules: 1, Disks: disks})
			if r.Violation != nil {
				t.Errorf("seed %d, disks %v (%s) at %v: %s", seed, disks, r.World, r.Violation.At, r.Violation.What)
			}
			restarts, reborn = restarts+r.Restarts, reborn+r.Reborn
		}
	}
	if restarts == 0 || reborn == 0 {
		t.Errorf("%d restarts, %d of them from an image: the worlds do not try what they should", restarts, reborn)
	}
}

// TestRelease4 simulates protocol version 6, under which an upgraded cluster runs until its rules are changed.
func TestRelease4(t *testing.T) {
	simtest.NotUnderRace(t)
	t.Parallel()
	for seed := uint64(1); seed <= 6; seed++ {
		if r := Run(Options{Seed: seed, Rules: 6, Disks: seed%2 == 0}); r.Violation != nil {
			t.Errorf("seed %d (%s) at %v: %s", seed, r.World, r.Violation.At, r.Violation.What)
		}
	}
}

// TestOneSeedOneWorld runs one seed twice and expects the same events in the same order.
func TestOneSeedOneWorld(t *testing.T) {
	simtest.NotUnderRace(t)
	t.Parallel()
	for _, seed := range []uint64{2, 5, 16} {
		var first, second bytes.Buffer
		a, b := Run(Options{Seed: seed, Trace: &first}), Run(Options{Seed: seed, Trace: &second})
		if a.Hash != b.Hash || a.Events != b.Events || !bytes.Equal(first.Bytes(), second.Bytes()) {
			t.Fatalf("seed %d: hash %x after %d events, then %x after %d", seed, a.Hash, a.Events, b.Hash, b.Events)
		}
		if untraced := Run(Options{Seed: seed}); untraced.Hash != a.Hash {
			t.Fatalf("seed %d: the trace changes what happens", seed)
		}
	}
}
