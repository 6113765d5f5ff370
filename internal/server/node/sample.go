package node

import (
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/server/events"
	"github.com/primebft/prime/internal/server/monitor"
	"github.com/primebft/prime/internal/sys/chans"
)

// Sample observes the node for the replica's events. assess is the replica's rule for health, which extends Assess.
// It returns false once the node has begun to stop.
func (n *Node) Sample(assess func(*Status) monitor.Health) (events.Sample, bool) {
	restoring := n.Restoring() // first, so that a view from the middle of a replay is not taken for the current one
	linksOnly := !n.Running()
	c := n.Status()
	s := events.Sample{
		LinksOnly: linksOnly,
		Epoch:     c.Epoch, Self: c.Replica, View: c.View, Condition: assess(&c).Condition,
		Quorum: Voting(&c) >= c.Ages.Quorum, Restoring: restoring || n.Silent() || n.Restoring(),
		Fetched: c.CatchUp.Ordinals + c.Checkpoints.Jumps, Known: c.CatchUp.Target, Executed: c.Executed,
		Applied: c.Application.Ordinal, MaxLag: uint64(c.Ages.BehindOrdinals),
	}
	for _, id := range c.Blacklist {
		s.Faulty = s.Faulty.With(group.ID(id))
	}
	if c.Installed && !s.Restoring {
		s.Leader = c.Leader
	}
	s.Restoring = s.Restoring || c.Work.Restoring
	return s, !chans.Closed(n.Stopping()) // its closed links are no loss of quorum
}
