package sim

import (
	"testing"

	"github.com/primebft/prime/internal/sim/epochs"
	"github.com/primebft/prime/internal/sim/simtest"
)

// TestMixed runs seeds with mixed local settings, and expects no violation and an exact replay.
func TestMixed(t *testing.T) {
	t.Parallel()
	last := uint64(6)
	if testing.Short() || simtest.UnderRace {
		last = 1
	}
	restarts, followed := 0, 0
	for seed := uint64(1); seed <= last; seed++ {
		o := Options{Seed: seed, Mixed: true, Disks: seed%2 == 1}
		r := Run(o)
		if r.Violation != nil {
			t.Fatalf("seed %d (%s), disks %v, at %v: %s", seed, r.World, o.Disks, r.Violation.At, r.Violation.What)
		}
		changes := epochs.Options{Seed: seed, Mixed: true}
		e := epochs.Run(changes)
		if e.Violation != nil {
			t.Fatalf("%s at %v: %s\n%s", e.Cluster, e.Violation.At, e.Violation.What, changes.Replay())
		}
		if seed == 1 && (Run(o) != r || epochs.Run(changes) != e) {
			t.Errorf("seed %d does not replay exactly", seed)
		}
		restarts, followed = restarts+r.Restarts, followed+e.Ephemeral
	}
	if last > 1 && (restarts == 0 || followed == 0) {
		t.Errorf("%d restarts, and ephemeral replicas followed %d reconfigurations", restarts, followed)
	}
}
