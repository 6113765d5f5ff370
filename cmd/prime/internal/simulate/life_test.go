package simulate

import (
	"testing"
	"time"

	"github.com/primebft/prime/cmd/internal/commandline"
	"github.com/primebft/prime/cmd/internal/commandline/commandtest"
	"github.com/primebft/prime/internal/sim/soak"
)

// TestSimLife: the lives that were asked for are lived, up to the last seed that there is.
//
//make:test-slow
func TestSimLife(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	sum := commandtest.Decode[lifeSum](t, prime.Must(t, "sim", "--life", "--seeds", "18446744073709551615", "--long",
		"20s", "--json"))
	if sum.Lives != 1 || sum.VirtualS < 20 || sum.Ordinals == 0 || sum.Violations == nil || len(sum.Violations) != 0 {
		t.Errorf("%+v", sum)
	}
}

// TestSlowestOfLives: the sum names the update that came closest to its bound, also after a life without updates.
func TestSlowestOfLives(t *testing.T) {
	t.Parallel()
	var sum lifeSum
	for _, r := range []soak.Report{
		{},
		{Slowest: 10 * time.Millisecond, Bound: 100 * time.Millisecond},
		{Slowest: 8 * time.Millisecond, Bound: 20 * time.Millisecond},
		{Slowest: 30 * time.Millisecond, Bound: 100 * time.Millisecond},
		{},
	} {
		sum.add(&r)
	}
	if sum.Slowest != 8 || sum.SlowestMay != 20 {
		t.Errorf("%v of %v ms, want 8 of 20", sum.Slowest, sum.SlowestMay)
	}
}

// TestSimFlagsApart: a flag that would change nothing is refused.
func TestSimFlagsApart(t *testing.T) {
	t.Parallel()
	for _, args := range [][]string{
		{"--experiment", "paper", "--life"}, {"--experiment", "paper", "--rules", "1"},
		{"--seeds", "1", "--long", "1s"}, {"--seeds", "1", "--life", "--disks"}, {"--seeds", "1", "--life", "--long=-1s"},
	} {
		if r := prime.Run(append([]string{"sim"}, args...)...); r.Code != commandline.ExitUsage {
			t.Errorf("%v: exit code %d: %s", args, r.Code, r.Err)
		}
	}
}
