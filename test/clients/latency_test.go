package clients

import (
	"bytes"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime/client"
)

func percentile(times []time.Duration, p int) time.Duration {
	return slices.Sorted(slices.Values(times))[(len(times)*p+99)/100-1]
}

// holds delays every n-th write to a replica.
func holds(delay time.Duration, n int64) func(*cluster, int) {
	return func(c *cluster, id int) {
		var writes atomic.Int64
		c.breakPort(id, portFault{hold: func() time.Duration {
			if writes.Add(1)%n != 0 {
				return 0
			}
			return delay
		}})
	}
}

var faults = map[string]func(*cluster, int){
	"mute":           func(c *cluster, id int) { c.Attack(id, "mute") },
	"isolated":       func(c *cluster, id int) { c.Isolate(id) },
	"slightly slow":  holds(8*time.Millisecond, 1),
	"barely on time": holds(40*time.Millisecond, 1),
	"slow":           holds(250*time.Millisecond, 1),
	"sometimes slow": holds(40*time.Millisecond, 10),
}

// TestOneFaultyNonLeader checks that 95 % of the updates after the first ten take at most twice the fault-free median.
//
//make:test-long
//make:test-virtual r2_mute
func TestOneFaultyNonLeader(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	for name, inject := range faults {
		for id := 2; id <= 4; id++ {
			run(t, fmt.Sprintf("r%d %s", id, name), func(t *testing.T, c *cluster) {
				if c.Leader() == id {
					t.Fatal("the faulty replica is the leader")
				}
				conn := c.dial(id, 0)
				healthy, _ := c.submit(conn, 10)
				check := func(who string) {
					times, _ := c.submit(conn, 90)
					got, median := percentile(times[10:], 95), percentile(healthy, 50)
					if t.Logf("%s: p95 %v, fault-free median %v", who, got, median); got > 2*median {
						t.Errorf("too slow: %v", times)
					}
				}
				fresh, neighbour := c.dial(id, 0), c.dial(id-1, 0)
				if inject(c, id); id == 2 {
					check("a client that has used it")
				} else if id == 3 {
					conn = neighbour
					check("a client of another replica")
				}
				conn = fresh
				check("a new client")
			})
		}
	}
}

// TestClientBound checks the bound of docs/spec/client-protocol.md for a client whose home is the faulty leader.
func TestClientBound(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	for _, attack := range []string{"mute", "delay", "delay=1s", "ignore-offers"} {
		run(t, attack, func(t *testing.T, c *cluster) {
			conn := c.dial(c.Leader(), 0)
			healthy, _ := c.submit(conn, 10)
			c.Wait("the bound", func() bool { return c.Replica(4).Status().Updates.BoundMS != nil })
			before := c.Replica(4).Status()
			c.AttackLeader(attack)
			times, _ := c.submit(conn, 40)
			views := float64(c.Replica(4).Status().View - before.View)
			ordering := time.Duration((*before.Updates.BoundMS + views*before.Updates.ViewChangeMS) * 1e6)
			longest := slices.Max(healthy)
			for i, took := range times {
				wait := min(max(4*longest, 50*time.Millisecond), 2*time.Second)
				if bound := wait + 2*linkDelay + ordering; took > bound {
					t.Errorf("update %d took %v; the bound is %v", i, took, bound)
				}
				longest = max(longest, took)
			}
			t.Logf("at most %v with %v view changes; the replicas' bound is %v", longest, views, ordering)
		})
	}
}

func TestClientLeavesAUselessHomeReplica(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	for _, fault := range []string{"isolated", "mute"} {
		run(t, fault, func(t *testing.T, c *cluster) {
			conn := c.dial(4, 0)
			faults[fault](c, 4)
			if times, _ := c.submit(conn, 10); times[0] > time.Second || slices.Max(times[1:]) > 50*time.Millisecond {
				t.Errorf("updates waited for r4: %v", times)
			}
		})
	}
}

// TestClientReturnsHomeFromTheLeader checks the return from the fastest replica, against which home needs a second
// update to win its trial.
func TestClientReturnsHomeFromTheLeader(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	run(t, "r4", func(t *testing.T, c *cluster) {
		conn := c.dial(4, 0)
		holds(500*time.Millisecond, 1)(c, 4)
		_, away := c.submit(conn, 3)
		c.breakPort(4, portFault{})
		<-time.After(time.Second)
		if _, by := c.submit(conn, 50); int(away[2]) != c.Leader() || bytes.Count(by[40:], []byte{4}) != 10 {
			t.Errorf("the origins are %v while r4 is slow, and %v afterwards", away, by)
		}
	})
}

func TestExplicitSettings(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	run(t, "Home", func(t *testing.T, c *cluster) {
		conn := c.dial(3, 0)
		if times, by := c.submit(conn, 50); bytes.Count(by, []byte{3}) != 50 {
			t.Errorf("r3 works, and the origins are %v after %v", by, times)
		}
		faults["barely on time"](c, 3)
		_, away := c.submit(conn, 10)
		c.breakPort(3, portFault{})
		if _, by := c.submit(conn, 50); away[9] == 3 || bytes.Count(by[40:], []byte{3}) != 10 {
			t.Errorf("the origins are %v while r3 is slow, and %v afterwards", away, by)
		}
	})
	run(t, "Retry", func(t *testing.T, c *cluster) {
		conn := c.dial(3, time.Second)
		c.submit(conn, 5)
		c.Isolate(3)
		if times, _ := c.submit(conn, 5); times[0].Truncate(time.Second) != time.Second || times[1] >= time.Second {
			t.Errorf("the updates took %v", times)
		}
	})
}

// TestManyPendingUpdates checks that all updates leave a mute replica, although only a few get early copies.
func TestManyPendingUpdates(t *testing.T) {
	run(t, "mute", func(t *testing.T, c *cluster) {
		conn := c.dial(3, 0)
		burst := func() time.Duration {
			began, pending := time.Now(), []*client.Pending(nil)
			for range 40 {
				p, err := conn.SubmitAsync(t.Context(), []byte("update"))
				c.must(err)
				pending = append(pending, p)
			}
			for _, p := range pending {
				_, err := p.Result()
				c.must(err)
			}
			return time.Since(began)
		}
		burst()
		c.Attack(3, "mute")
		if first, next := burst(), burst(); first > time.Second || next >= 50*time.Millisecond {
			t.Errorf("the bursts took %v and %v", first, next)
		}
	})
}
