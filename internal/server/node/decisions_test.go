package node

import (
	"bytes"
	"errors"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/apply/reply"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/sim/vtime"
)

// TestLoopVerifiesNoFalseDecisions: r1 introduces updates that look like decisions, as a liar or release 2 does. The
// others verify the votes in them before their loops see them, and go on. No correct replica introduces such an update.
func TestLoopVerifiesNoFalseDecisions(t *testing.T) { vtime.Test(t, testLoopVerifiesNoFalseDecisions) }

func testLoopVerifiesNoFalseDecisions(t *testing.T) {
	c := newCluster(t, 1, 0, func(_ *config.Cluster, n *config.Node) { n.Storage.Mode = config.StorageDurable })
	for id := 1; id <= 4; id++ {
		chain, err := reconfig.OpenChain(c.config(id).Dir)
		if err != nil {
			t.Fatal(err)
		}
		c.open(id, echo, Options{Changes: chain})
	}
	running := c.config(1).Cluster
	false1 := reconfig.Decision{Epoch: running.Epoch + 1, Until: reconfig.Forever,
		Votes: []reconfig.Vote{{Replica: 1}, {Replica: 2}, {Replica: 3}}}
	const count = 50
	outcomes := make([]chan reply.Reply, count)
	for i := range count {
		false1.Change[0] = byte(i)
		u := c.update(1, false1.Payload())
		if err := c.nodes[1].Submit(u); !errors.Is(err, ErrFalseDecision) {
			t.Fatalf("a correct replica takes it: %v", err)
		}
		outcomes[i], _ = outcomeOf(c.nodes[0], u)
		if added, _ := c.nodes[0].intake.queue.Offer(u, 0, 1<<20); !added {
			t.Fatal("r1 has no room")
		}
	}
	for _, outcome := range outcomes {
		if r := <-outcome; r.Refused != 0 || !bytes.HasPrefix(r.Result, []byte("prime-change-decision")) {
			t.Fatalf("it is no ordinary update: %+v", r)
		}
	}
	c.agree(1, 2, 3, 4)
	for i, n := range c.nodes {
		late := n.Ballot().Late()
		if want := i == 0; (late > 0) != want {
			t.Errorf("r%d: the loop has verified %d votes", i+1, late)
		}
		if n.Ending() != (host.Ending{}) {
			t.Errorf("r%d: the epoch ends", i+1)
		}
	}
}
