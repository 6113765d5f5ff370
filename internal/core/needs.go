package core

import "github.com/primebft/prime/internal/proto/wire"

// Needs returns which messages the replica still has a use for.
func (r *Replica) Needs() wire.Needs {
	n := wire.Needs{Proven: r.change.ProvenView(), Requests: r.vector, Leader: r.order.Leader()}
	n.Executed, n.Ordered, n.Farthest = r.order.Progress()
	return n
}
