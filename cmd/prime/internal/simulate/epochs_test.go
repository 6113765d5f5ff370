package simulate

import (
	"testing"

	"github.com/primebft/prime/cmd/internal/commandline"
	"github.com/primebft/prime/cmd/internal/commandline/commandtest"
	"github.com/primebft/prime/internal/sim/epochs"
)

// TestSimEpochs: clusters change, and scripts read what became of them.
//
//make:test-slow
func TestSimEpochs(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	sum := commandtest.Decode[epochsSum](t, prime.Must(t, "sim", "--epochs", "--seeds", "1-2", "--json"))
	if sum.Clusters != 2 || sum.Epochs < 4 || sum.Updates == 0 || sum.Violations == nil || len(sum.Violations) != 0 {
		t.Errorf("%+v", sum)
	}
	if sum.DefaultRuns != 2 {
		t.Errorf("%d clusters had the default configuration, want 2", sum.DefaultRuns)
	}
	sum = commandtest.Decode[epochsSum](t, prime.Must(t, "sim", "--resets", "--seeds", "1-5", "--json"))
	if sum.Clusters != 5 || sum.DefaultRuns != 0 || sum.Epochs < 5 || sum.Updates == 0 || len(sum.Violations) != 0 {
		t.Errorf("%+v", sum)
	}
	if r := prime.Run("sim", "--resets", "--life", "--seeds", "1"); r.Code != commandline.ExitUsage {
		t.Errorf("exit code %d: %s", r.Code, r.Err)
	}
}

// TestSimMixed: --mixed reaches the simulator, and is refused where it would have no effect.
func TestSimMixed(t *testing.T) {
	t.Parallel()
	sum := commandtest.Decode[epochsSum](t, prime.Must(t, "sim", "--epochs", "--mixed", "--seeds", "3", "--json"))
	want := epochs.Run(epochs.Options{Seed: 3, Mixed: true})
	if sum.Ordinals != want.Ordinals || sum.Updates != want.Updates || sum.Starts != want.Starts ||
		sum.Ephemeral != want.Ephemeral || len(sum.Violations) != 0 {
		t.Errorf("got %+v, want %+v", sum, want)
	}
	if r := prime.Run("sim", "--mixed", "--life", "--seeds", "1"); r.Code != commandline.ExitUsage {
		t.Errorf("exit code %d: %s", r.Code, r.Err)
	}
}
