package overload_test

import (
	"time"

	"github.com/primebft/prime/internal/lab/machine"
	"github.com/primebft/prime/internal/sim/memnet"
	"github.com/primebft/prime/internal/sim/vtime"
)

// leader returns the leader of the highest view.
func (c *cluster) leader() int { return int(c.view()-1)%c.n + 1 }

// makeLeader cuts off one leader after another until the given replica leads. On long links, replicas start an epoch
// up to a few seconds apart, and replace a first leader that is not running yet. Its attack would then test nothing.
func (c *cluster) makeLeader(network *memnet.Network, id int) {
	const outage = 4 * time.Second
	for replaced := 0; c.leader() != id; replaced++ {
		leader := c.leader()
		if replaced == 3*c.n {
			c.t.Fatalf("r%d leads after %d outages, want r%d", leader, replaced, id)
		}
		c.t.Logf("cutting off r%d, so that r%d becomes the leader", leader, id)
		for peer := 1; peer <= c.n; peer++ {
			network.Host(machine.Host(leader)).ChangePath(network.Host(machine.Host(peer)), func(p *memnet.Path) {
				p.DownUntil = time.Now().Add(outage)
			})
		}
		vtime.Elapse(outage + settlingTime)
	}
}
