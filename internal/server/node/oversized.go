package node

import (
	"cmp"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/wire"
)

// maxOversized is how many calls of RefuseOversized may wait for the loop.
const maxOversized = 1024

// RefuseOversized reports to Replies that an update is too large, unless it may have been executed before the limit
// was lowered. The frozen core of rules 1 cannot tell. It returns false, and reports nothing, if too many calls wait.
func (n *Node) RefuseOversized(client wire.ClientID, seq uint64) bool {
	if n.intake.oversized.Add(1) > maxOversized {
		n.intake.oversized.Add(-1)
		return false
	}
	n.inputs.post(func(h *host.Host, _ clock.Instant) {
		n.intake.oversized.Add(-1)
		why := effect.Oversized
		if r, ok := h.Core().(*core.Replica); ok {
			why = cmp.Or(r.SessionRefusal(client, seq), why)
		}
		n.loop.app.refuse([]effect.Refusal{{Client: client, Seq: seq, Why: why}}, n.loop.executedOrdinal())
	})
	return true
}
