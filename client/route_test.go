package client

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/primebft/prime/internal/rpc/clientwire"
)

// The router's limits, as these tests expect them.
const (
	copyBurst   = 8
	homeGrace   = 2 * time.Second
	largeUpdate = 16 << 10
)

// elapse runs the client's timers for a span of virtual time.
func elapse(c *Client, span time.Duration) {
	for end := time.Now().Add(span); time.Now().Before(end); {
		c.review(<-time.After(10 * time.Millisecond))
	}
}

func extraCopies(updates []*Pending) (count int) {
	for _, p := range updates {
		count += p.route.Asked().Len() - 1
	}
	return count
}

// TestEarlyCopiesAreLimited checks that a stalled cluster gets few copies, and that the updates at a silent replica
// follow those that have succeeded elsewhere.
func TestEarlyCopiesAreLimited(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		adaptive        bool
		succeeded, want int
	}{{false, 0, 0}, {true, 0, copyBurst}, {true, 1, 500}} {
		synctest.Test(t, func(t *testing.T) {
			client := unconnected(t, 1000, func(cfg *Config) { cfg.adaptive = c.adaptive })
			succeed(client, submitAll(t, client, 1)[0])
			updates := submitAll(t, client, 500)
			elapse(client, 60*time.Millisecond)
			for _, p := range updates[:c.succeeded] {
				succeed(client, p)
			}
			if elapse(client, 1900*time.Millisecond); extraCopies(updates) != c.want {
				t.Errorf("%+v: %d copies", c, extraCopies(updates))
			}
		})
	}
}

func TestNoEarlyCopiesUnderOverload(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := unconnected(t, 100, defaultRetry)
		updates := submitAll(t, c, 10)
		refuseAsOverloaded(c, updates[0], 1, 2, 3, 4)
		refuseAsOverloaded(c, updates[1], 3) // which was not asked
		if elapse(c, 1900*time.Millisecond); extraCopies(updates[1:]) != 0 {
			t.Errorf("%d copies", extraCopies(updates[1:]))
		}
	})
}

// TestReconnectingReplicaPreventsNoVerdict has r4 drop its connection whenever it is asked for the result.
func TestReconnectingReplicaPreventsNoVerdict(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := unconnected(t, 8)
		p := submitAll(t, c, 1)[0]
		for _, l := range c.links[:3] {
			c.refused(l, clientwire.Refused{Seq: p.seq, Why: clientwire.Duplicate})
		}
		for range 4 {
			c.linkDown(c.links[3])
			c.linkUp()
			elapse(c, c.config().Retry/4)
		}
		if !errors.Is(p.err, ErrResultLost) {
			t.Errorf("the outcome is %v", p.err)
		}
	})
}

// TestEachSilentReplicaCostsOneRetry checks the client's term of the latency bound with f = 3.
func TestEachSilentReplicaCostsOneRetry(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := unconnected(t, 8, func(cfg *Config) { cfg.F = 3 })
		p, asked := submitAll(t, c, 1)[0], []int(nil)
		for range 5 {
			elapse(c, c.config().Retry)
			asked = append(asked, p.route.Asked().Len())
		}
		if !slices.Equal(asked, []int{2, 3, 4, 4, 5}) {
			t.Errorf("replicas asked after each interval: %v", asked)
		}
	})
}

// TestUpdatesLeaveOnlyADeadReplicaAtOnce stalls the cluster for 120 ms. A replica that answers a Ping is only slow, and
// copies of all its updates would double the load.
func TestUpdatesLeaveOnlyADeadReplicaAtOnce(t *testing.T) {
	t.Parallel()
	for answers, want := range map[bool]int{false: 100, true: copyBurst} {
		synctest.Test(t, func(t *testing.T) {
			c := unconnected(t, 1000, defaultRetry)
			succeed(c, submitAll(t, c, 1)[0])
			updates := submitAll(t, c, 100)
			if elapse(c, 120*time.Millisecond); answers {
				c.links[0].probe.Heard()
			}
			succeed(c, updates[0])
			if elapse(c, 10*time.Millisecond); extraCopies(updates) != want {
				t.Errorf("answers %v: %d copies, want %d", answers, extraCopies(updates), want)
			}
		})
	}
}

// TestProbeWaitsForAWorkingReplica: the replica sends nothing, but updates that only it holds are executed for a while.
func TestProbeWaitsForAWorkingReplica(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := unconnected(t, 1000, defaultRetry)
		succeed(c, submitAll(t, c, 1)[0])
		updates := submitAll(t, c, 100)
		elapse(c, 120*time.Millisecond)
		succeed(c, updates[0])
		if c.review(<-time.After(time.Millisecond)); extraCopies(updates) != copyBurst {
			t.Fatalf("%d copies before the replica's own reply could arrive", extraCopies(updates))
		}
		for _, p := range updates[95:] {
			succeed(c, p)
			elapse(c, 20*time.Millisecond)
		}
		if extraCopies(updates) != copyBurst {
			t.Fatalf("%d copies while the replica works", extraCopies(updates))
		}
		if elapse(c, 10*time.Millisecond); extraCopies(updates) != 95 {
			t.Errorf("%d copies after it has stopped, want 95", extraCopies(updates))
		}
	})
}
