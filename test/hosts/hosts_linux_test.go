package hosts

import (
	"testing"

	"github.com/primebft/prime/internal/lab/transport/emulate/wan"
)

// TestDirectLinksAreCut: who owns the router between two sites cuts off a replica that has only direct links,
// though it still hears a third site.
func TestDirectLinksAreCut(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	n := connect(t)
	// A slow start of r1 must not make r2 the leader, whose proposals r3 would pass on.
	c := n.start(t, direct, func(c *cluster) { c.Set("floor", `"10s"`) })
	n.ab.become(t, conduct{link: wan.Link{Down: true}})
	cut := c.send(2, 6)
	for range 5 {
		c.submitAt(1, 3, 4)
	}
	select {
	case <-cut.Done(): // the other replicas may have executed it
		result, err := cut.Result()
		if err != nil || c.status(2).Ordinal >= result.Ordinal {
			t.Errorf("r2 hears only r3, and has executed its update: %+v, %v", result, err)
		}
	default:
	}
	n.ab.become(t, honest)
	c.executed(2, cut)
}

// TestOverlayGoesOn: the same router drops everything, or lets nothing pass as it was, and every replica goes on.
func TestOverlayGoesOn(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	n := connect(t)
	c := n.start(t, overlay)
	n.ab.become(t, conduct{link: wan.Link{Down: true}})
	for range 3 {
		c.submitAt(1, 2, 3, 4)
	}
	n.ab.become(t, forger)
	for f := (sent{}); f.changed == 0 || f.repeated == 0 || f.resets == 0; f = n.ab.forged() {
		c.submitAt(1, 2, 3, 4)
	}
}
