package topology

import (
	"time"

	"github.com/primebft/prime/internal/proto/clock"
)

// Trouble is what a node says of one of its links that is not as good as it can be.
type Trouble struct {
	By      int           // who says it
	With    int           // the other end
	Latency time.Duration // of one direction, longer if it loses packets; 0: it is down
}

// Troubles is what is believed of links now, by ascending node.
func (s *LinkState) Troubles(now clock.Instant) (all []Trouble) {
	for _, h := range s.held {
		if h == nil || now >= h.until {
			continue
		}
		for _, r := range h.links {
			if s.topology.Link(h.node, r.peer) != nil {
				all = append(all, Trouble{h.node, r.peer, r.weight})
			}
		}
	}
	return all
}
