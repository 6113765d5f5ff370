package node

import (
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/sim/vtime"
)

// TestClocksDiffer: replicas name the one whose calendar is wrong, and name it once.
func TestClocksDiffer(t *testing.T) { vtime.Test(t, testClocksDiffer) }

func testClocksDiffer(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	c := newCluster(t, 1, 0, nil)
	c.openAll()
	for _, want := range []int{0, 1} {
		for range 6 {
			c.runAll(1, 1, 2, 3, 4)
			<-time.After(5 * time.Second) // in the world of this test
		}
		for _, id := range []int{1, 3, 4} {
			said := c.logs[id-1].String()
			if strings.Count(said, "with NTP") != want || strings.Count(said, "replica=r2 ahead_s=180") != want {
				t.Errorf("r%d, want %d warnings of r2: %s", id, want, said)
			}
		}
		c.nodes[1].loop.clock.Pretend(clock.Jumps{Set: 3 * time.Minute})
	}
	for _, n := range c.nodes {
		n.CloseNow()
	}
}
