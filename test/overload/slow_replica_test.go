package overload_test

import (
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime/config"
)

// A replica with two thirds of its peers' CPU cannot verify all their votes. It must follow them by catch-up, and not
// lengthen its queues by asking for the messages that wait in them.
//
// Its lag and its queues grow for several seconds, until catch-up clears them. The phase of that cycle depends on the
// scheduling of goroutines, so the test samples many cycles, and limits both the medians and the peaks.
func TestSlowReplicaKeepsShortQueues(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	const (
		rate     = 1000 // updates per second
		interval = 100 * time.Millisecond
		samples  = 400
	)
	run(t, cell{7, config.PresetLAN, config.AuthReplica, votesBound}, 1, func(c *cluster) {
		var peerExecuted []uint64
		var lagMillis, queuedKiB []int
		began := time.Now()
		for range samples {
			c.offer(rate, interval)
			peerExecuted = append(peerExecuted, c.replicas[1].Status().Executed)
			slow := c.replicas[0].Status()
			reached, _ := slices.BinarySearch(peerExecuted, slow.Executed+1) // samples of r2 that r1 has reached
			lagMillis = append(lagMillis, (len(peerExecuted)-reached)*int(interval.Milliseconds()))
			queuedKiB = append(queuedKiB, slow.Queues.IngressBytes>>10)
		}
		all := since(began)
		succeeded := c.heavy.endedIn(all).rate(all)
		if c.t.Logf("%.0f updates per second succeeded", succeeded); succeeded < 0.8*rate {
			c.t.Errorf("want at least 80%% of %d updates per second", rate)
		}
		checkSamples(c.t, "r1's lag behind r2, in ms", lagMillis, 2000, 8000)
		checkSamples(c.t, "r1's unverified messages, in KiB", queuedKiB, 3<<10, 12<<10)
	})
}

// checkSamples checks the median and the maximum of samples, which it sorts.
func checkSamples(t *testing.T, name string, samples []int, medianLimit, peakLimit int) {
	t.Helper()
	slices.Sort(samples)
	median, peak := samples[len(samples)/2], samples[len(samples)-1]
	t.Logf("%s: median %d, peak %d", name, median, peak)
	if median > medianLimit || peak > peakLimit {
		t.Errorf("%s: want a median of at most %d, and a peak of at most %d", name, medianLimit, peakLimit)
	}
}
