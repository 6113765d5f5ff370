package client

import (
	"testing"

	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/rpc/outcome"
)

// The client has seen ordinal 10 of epoch 2, and submits an update with or without connections.
func TestExclusionAcrossEpochs(t *testing.T) {
	t.Parallel()
	for name, x := range map[string]struct {
		since         [2]uint32 // of r1 and r2, which run epoch 3
		before        uint64
		resumed, want bool
	}{
		"ordinary change":     {[2]uint32{1, 2}, 11, false, true},
		"perhaps used":        {[2]uint32{2, 2}, 12, false, false},
		"reset":               {[2]uint32{3, 3}, 1, false, false},
		"r1 conceals a reset": {[2]uint32{2, 3}, 1, false, false},
		"resumed":             {[2]uint32{2, 2}, 1, true, false},
	} {
		for _, connected := range []bool{true, false} {
			c := unconnected(t, 8)
			if c.reports.reach(outcome.Position{Epoch: 2, Ordinal: 10}); !connected {
				c.locate(nil)
			}
			p := &Pending{seq: 1, again: x.resumed}
			c.add(p)
			p.anew()
			for i, since := range x.since {
				f := clientwire.Refused{Why: clientwire.Expired, Before: x.before, Since: since}
				p.update.Refuse(c.group(), c.links[i].id, 3, f)
			}
			if got := p.update.State() == outcome.Excluded; got != x.want {
				t.Errorf("%s, connected %v: excluded %v", name, connected, got)
			}
		}
	}
}
