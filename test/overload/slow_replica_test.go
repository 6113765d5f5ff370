package overload_test

import (
	"testing"
	"time"

	"github.com/primebft/prime/config"
)

// A replica with two thirds of its peers' CPU cannot verify all their votes. It must follow them by catch-up, and not
// lengthen its queues by asking for the messages that wait in them.
//
// Its lag and its queues grow for several seconds, until catch-up clears them. The phase of that cycle depends on the
// scheduling of goroutines, so the test samples many cycles.
func TestSlowReplicaKeepsShortQueues(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	const (
		rate       = 1000 // updates per second
		interval   = 100 * time.Millisecond
		samples    = 400
		lagLimit   = 2 * time.Second
		queueLimit = 3 << 20
	)
	run(t, cell{7, config.PresetLAN, config.AuthReplica, votesBound}, 1, func(c *cluster) {
		slow, peer := c.replicas[0], c.replicas[1]
		var peerExecuted []uint64 // at the start of each interval
		advance := func() {
			peerExecuted = append(peerExecuted, peer.Status().Executed)
			c.offer(rate, interval)
		}
		for range lagLimit / interval {
			advance()
		}
		exceeded := 0
		for i := range samples { // peerExecuted[i] was recorded lagLimit ago
			if s := slow.Status(); s.Executed < peerExecuted[i] || s.Queues.IngressBytes > queueLimit {
				exceeded++
			}
			advance()
		}
		c.t.Logf("r1 exceeded a limit in %d of %d samples", exceeded, samples)
		if exceeded > samples/2 {
			c.t.Errorf("most of the time, r1 is more than %v behind, or has more than %d MiB to verify",
				lagLimit, queueLimit>>20)
		}
	})
}
