package host

import (
	"testing"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/rules"
	"github.com/primebft/prime/internal/proto/wire"
)

// TestFailedLastCheckpointAfterRestart: the stored ending says that a quorum has the last checkpoint, and the replica
// fails to write it. It fetches the checkpoint if it has the proof, and otherwise writes it again.
func TestFailedLastCheckpointAfterRestart(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		stable  *effect.Stable
		fetches bool
	}{
		"the proof is lost":                 {nil, false},
		"the image of a frozen core has it": {&effect.Stable{Ordinal: 1}, false},
		"the proof is present":              {&effect.Stable{Ordinal: 1, Proof: &wire.CheckpointProof{}}, true},
	} {
		e, fetches := newEnds(t, rules.Newest), false
		e.see = func(out *Output) {
			e.look(out)
			fetches = fetches || out.Lacks != nil
		}
		if e.say("decided"); e.Ending().Cut != 1 {
			t.Fatalf("the epoch ends by %+v", e.Ending())
		}
		e.end.Agreed, e.end.stable, e.last = true, c.stable, nil
		e.CheckpointFailed(e.now, 1)
		e.now = e.now.Add(tryAgain)
		e.run()
		if writes := e.last != nil; fetches != c.fetches || writes == c.fetches {
			t.Errorf("%s: fetches = %v, writes = %v", name, fetches, writes)
		}
	}
}
