package node

import (
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/rpc/admission"
)

// Admission returns the queue through which all entry points call SubmitBatch.
func (n *Node) Admission() *admission.Queue { return n.pipeline.queue }

// Keeps is gateway.Config.Keeps. It chooses the first connected replica, beginning at the client's default home.
func (n *Node) Keeps(client wire.ClientID) bool {
	linked, count := group.Set(n.intake.linked.Load()), len(n.cfg.Cluster.Replicas)
	for i := int(client[0]); ; i++ {
		if id := group.FromIndex(i % count); id == n.self || linked.Has(id) {
			return id == n.self
		}
	}
}

// CheckBatch returns the error that SubmitBatch would return now, except for a full queue of submitted updates.
func (n *Node) CheckBatch(batch wire.Batch) error {
	a := n.deliver.Standing()
	return n.checkBatch(batch, &a)
}
