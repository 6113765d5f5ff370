package node

import (
	"time"

	"github.com/primebft/prime/internal/proto/clock"
)

// What the loop looks at once a second, because nothing says when it changes.

// calendar tells the host what the calendar shows, and people if that has moved. The loop calls it after every wait,
// too: until replicas know that they slept, ordered time is that of before, and new updates seem to be of the future.
func (n *Node) calendar(now clock.Instant) {
	l := n.loop
	j := l.clock.Jumps()
	wall := l.clock.Wall() + int64(now) + int64(j.Slept) + int64(j.Set)
	n.ages.orderedAt(l.host.Ordered(), now, wall)
	if step, moved := l.host.Calendar(now, wall); moved {
		n.ages.forgetClocks()
		n.log.Warn("the system clock jumped, or the machine was suspended; the replica continues with the new time",
			"by", step.Round(time.Millisecond), "slept", j.Slept.Round(time.Millisecond))
	}
}

// passed looks for a checkpoint that the application will not come to. One that it has come to may need long for its
// snapshot, and has dealt with everything up to there.
func (n *Node) passed(now clock.Instant) {
	if !n.deliver.Taking() {
		n.checkpoints.passed(now, n.deliver.Standing().Ordinal)
	}
}
