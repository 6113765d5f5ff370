package node

import "github.com/primebft/prime/internal/proto/clock"

// What the loop looks at once a second, because nothing says when it changes.

func (n *Node) calendar(now clock.Instant) { n.monitor.Calendar(now, n.loop.host, n.loop.clock) }

func (n *Node) tickMonitor(clock.Instant) {
	queued, _ := n.loop.submits.load()
	n.monitor.Tick(n.loop.host, queued)
}

// passed looks for a checkpoint that the application will not come to. One that it has come to may need long for its
// snapshot, and has dealt with everything up to there.
func (n *Node) passed(now clock.Instant) {
	if !n.deliver.Taking() {
		n.checkpoints.Tick(n.loop.host, now, n.deliver.Standing().Ordinal)
	}
}
