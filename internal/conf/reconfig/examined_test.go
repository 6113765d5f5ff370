package reconfig_test

import (
	"slices"
	"testing"

	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/proto/wire"
)

// TestExaminedUpdatesCostNothing: whoever executes an update that looks like a decision verifies no signature if that
// was examined before, and finds the same in any case.
func TestExaminedUpdatesCostNothing(t *testing.T) {
	t.Parallel()
	running := cluster(t, 1, 0)
	d := document(t, next(running))
	decision, err := reconfig.NewDecision(running, d, votes(running, d, 1, 2, 4))
	if err != nil {
		t.Fatal(err)
	}
	good := decision.Payload()
	spoiled := slices.Clone(good)
	spoiled[len(spoiled)-1] ^= 1
	later := decision
	later.Epoch++
	few := reconfig.Decision{Epoch: decision.Epoch, Votes: decision.Votes[:2]}
	for what, c := range map[string]struct {
		payload         []byte
		verified        int
		decides, untrue bool
	}{
		"a decision":                {good, 3, true, false},
		"one with a false vote":     {spoiled, 3, false, true},
		"one of a later epoch":      {later.Payload(), 0, false, false},
		"one with votes of too few": {few.Payload(), 0, false, true},
		"an update":                 {[]byte("an update"), 0, false, false},
	} {
		for _, examined := range []bool{true, false} {
			ballot, err := reconfig.NewBallot(running)
			if err != nil {
				t.Fatal(err)
			}
			u, late := &wire.Update{Payload: c.payload}, 2*c.verified
			if examined {
				if n := ballot.Examine(u); n != c.verified {
					t.Errorf("%s: %d signatures are verified ahead, want %d", what, n, c.verified)
				}
				if n := ballot.Examine(u); n != 0 {
					t.Errorf("%s: %d signatures are verified a second time", what, n)
				}
				late = 0
			}
			for range 2 { // the core asks, and then the host
				if _, ok := ballot.Ends(u, 0); ok != c.decides {
					t.Errorf("%s, examined %v: it decides: %v", what, examined, ok)
				}
			}
			if n := ballot.Late(); n != uint64(late) {
				t.Errorf("%s, examined %v: %d signatures are verified late, want %d", what, examined, n, late)
			}
			if ballot.False(u) != c.untrue {
				t.Errorf("%s is taken for a false decision: %v", what, !c.untrue)
			}
		}
	}
}
