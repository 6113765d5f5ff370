package overload_test

import (
	"testing"
	"time"

	"github.com/primebft/prime/config"
)

// A replica with two thirds of its peers' CPU cannot verify all their votes. It must follow them by catch-up, and not
// lengthen its queues by asking for the messages that wait in them.
func TestSlowReplicaKeepsShortQueues(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	run(t, cell{7, config.PresetLAN, config.AuthReplica, votesBound}, 1, func(c *cluster) {
		c.offer(1000, 10*time.Second)
		want := c.replicas[1].Status().Executed
		c.offer(1000, 2*time.Second)
		s := c.replicas[0].Status()
		t.Logf("r1 has %d KiB to verify at ordinal %d; r2 was at %d two seconds ago", s.Queues.IngressBytes>>10,
			s.Executed, want)
		if s.Executed < want || s.Queues.IngressBytes > 3<<20 {
			t.Error("r1 is more than two seconds behind, or has more than 3 MiB to verify")
		}
	})
}
