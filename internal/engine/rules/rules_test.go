package rules

import (
	"strings"
	"testing"

	oldcatchup "github.com/primebft/prime/internal/compat/release1/core/catchup"
	frozen "github.com/primebft/prime/internal/compat/release2/core"
	oldpreorder "github.com/primebft/prime/internal/compat/release2/core/preorder"
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/catchup"
	"github.com/primebft/prime/internal/core/preorder"
)

// TestOf: a cluster that says nothing has the rules of release 1, and one of a later version is refused with
// the remedy.
func TestOf(t *testing.T) {
	t.Parallel()
	for number, want := range map[int]int{0: 1, 1: 1, 2: 2, 3: 3, 4: 4, 5: 5} {
		if r, err := Of(number); err != nil || r.Number != want {
			t.Errorf("rules %d: %+v, %v", number, r, err)
		}
	}
	if _, err := Of(Newest + 1); err == nil || !strings.Contains(err.Error(), "use a newer version") {
		t.Error(err)
	}
	if all[0].Behaviour == all[1].Behaviour {
		t.Error("the logs of two rules cannot be told apart")
	}
}

// TestSharedLimits: what is around the cores takes the sizes of messages and windows from package core, whatever the
// rules are. That is right as long as they are equal.
func TestSharedLimits(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		what     string
		now, old int
	}{
		{"MaxRecalls", core.MaxRecalls, frozen.MaxRecalls}, {"MaxAckParts", preorder.MaxAckParts, oldpreorder.MaxAckParts},
		{"MaxWants", preorder.MaxWants, oldpreorder.MaxWants}, {"MaxLinks", catchup.MaxLinks, oldcatchup.MaxLinks},
		{"SegmentBytes", catchup.SegmentBytes, oldcatchup.SegmentBytes},
	} {
		if c.now != c.old {
			t.Errorf("%s is %d, and was %d in release 1: whoever uses it has to ask the rules for it", c.what, c.now, c.old)
		}
	}
	for n := 1; n <= 4096; n++ {
		now, old := core.Limits{OrdinalWindow: n, InFlight: n, History: n}, frozen.Limits{OrdinalWindow: n, InFlight: n,
			History: n}
		if core.ViewWindow(now) != frozen.ViewWindow(old) || core.LaneWindow(now) != frozen.LaneWindow(old) ||
			core.Kept(now) != frozen.Kept(old) {
			t.Fatalf("windows of %d are not what they were in release 1", n)
		}
	}
}
