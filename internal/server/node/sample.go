package node

import (
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/server/events"
)

// Sample observes the node for the replica's events. It returns false once the node has begun to stop.
func (n *Node) Sample() (events.Sample, bool) {
	restoring := n.Restoring() // first, so that a view from the middle of a replay is not taken for the current one
	c := n.coreStatus()
	checkpoints, _ := n.checkpoints.Stats()
	s := events.Sample{
		Epoch: n.epoch, Self: int(n.self), View: c.View, Faulty: c.Blacklist,
		Quorum: n.Connected() >= n.keyring.Group().Quorum(), Restoring: restoring || n.Silent() || n.Restoring(),
		Fetched: c.CatchUp.Ordinals + checkpoints.Jumps, Known: c.Target, Executed: c.Executed,
		Applied: n.deliver.Standing().Ordinal,
		MaxLag:  uint64(core.ViewWindow(core.Limits{OrdinalWindow: n.cfg.Cluster.Limits.OrdinalWindow})),
	}
	if c.Installed && !s.Restoring {
		s.Leader = int(c.Leader)
	}
	select {
	case <-n.stop: // its closed links are no loss of quorum
		return s, false
	default:
		return s, true
	}
}
