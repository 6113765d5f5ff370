package core_test

import (
	"testing"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/wire"
)

// TestVoteForNoOrdinal: a log that says that this replica voted for an ordinal far beyond its window is refused.
func TestVoteForNoOrdinal(t *testing.T) {
	t.Parallel()
	vote := wire.Vote{View: 1, Ordinal: 1 << 60, Proposal: wire.Digest{1}, Incarnations: incarnations}
	for _, m := range []wire.Message{&wire.Prepare{Vote: vote}, &wire.Commit{Vote: vote}} {
		t.Run(m.Kind().String(), func(t *testing.T) {
			defer func() {
				if p := recover(); p != nil {
					t.Errorf("panics: %v", p)
				}
			}()
			r, err := core.New(plainConfig())
			if err != nil {
				t.Fatal(err)
			}
			if err := r.Replay(1, core.Tick, &core.Facts{Said: []wire.Message{m}}, &effect.Output{}); err == nil {
				t.Error("is accepted")
			}
		})
	}
}
