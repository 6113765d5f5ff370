package core_test

import (
	"testing"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// TestStateWithNumberZeroIsReadable: r2 and r3 have preordered the first request of r4. The Byzantine r1 reports
// number 0 of r4's incarnation, which makes that position eligible. The state after that ordinal must be readable.
func TestStateWithNumberZeroIsReadable(t *testing.T) {
	t.Parallel()
	c := lanClaim(t, feature.Newest)
	r, m := c.machines[2], c.proposal(1, 1)
	for id, seq := range map[group.ID]uint64{1: 0, 2: 1, 3: 1} {
		m.Rows[id.Index()] = c.sign(id, &wire.Summary{Number: 1, Vector: wire.Vector{3: ofR4(seq).Position}})
	}
	c.order(m, func(e *wire.Envelope) { r.Step(1, core.Input{Message: e}, new(effect.Output)) })
	if _, err := effect.ParseState(r.State().Append(nil), 4); err != nil || r.Status().Executed != 1 {
		t.Errorf("after ordinal %d with vector %#v: %v", r.Status().Executed, r.ExecutionVector()[3], err)
	}
}
