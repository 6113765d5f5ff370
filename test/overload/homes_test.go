package overload_test

import (
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/internal/sim/memnet"
	"github.com/primebft/prime/internal/sim/vtime"
)

// runFarSites runs four replicas at a round trip of 400 ms, and waits until they report their bound.
func runFarSites(t *testing.T, attack string, test func(*sites, *verdict)) {
	if testing.Short() {
		t.Skip("long test: make test-virtual runs it")
	}
	plan := paperNetwork(4, attack)
	plan.roundTrip, plan.load, plan.duration = 400*time.Millisecond, 0.2, 12*time.Second
	if err := plan.change(*changes); err != nil {
		t.Fatal(err)
	}
	runSites(t, plan, func(c *sites) {
		var v verdict
		c.offer(plan.earlyLoad*c.published, 4*time.Second)
		c.readBound(&v)
		test(c, &v)
	})
}

//make:test-long
func TestClientsStayHomeUnderASlowLeader(t *testing.T) {
	runFarSites(t, "delay-and-abstain", func(c *sites, v *verdict) {
		vtime.Elapse(2 * time.Second)
		before := c.counts.Dropped.Load()
		all := c.heavy.begunIn(c.attackUnderLoad(v))
		copies := int(c.counts.Dropped.Load()-before) / len(c.correct)
		c.t.Logf("ratio %.2f, median %v, %d copies of %d calls", c.judge(v, all, 0), all.median(), copies, len(all))
		if all.median() < 2*time.Second || copies > len(all)/50 {
			c.t.Error("want a median above the shortest retry interval, and at most 2% of copies, for trials")
		}
	})
}

// TestBusyClientsLeaveAFaultyHome checks the term for a faulty home with the backlog that its clients take along.
//
//make:test-long
func TestBusyClientsLeaveAFaultyHome(t *testing.T) {
	cut := func(p *memnet.Path) { p.DownUntil = time.Now().Add(time.Hour) }
	for name, inject := range map[string]func(*sites){
		"silent": func(c *sites) { c.host(3).ChangePath(c.host(0), cut) },
		"dropping": func(c *sites) { // it answers Pings, and refuses updates once its window is full
			for _, peer := range []int{1, 2, 4} {
				c.host(3).ChangePath(c.host(peer), cut)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			runFarSites(t, "none", func(c *sites, v *verdict) {
				inject(c)
				all := c.heavy.begunIn(c.attackUnderLoad(v))
				c.t.Logf("ratio %.2f, median %v", c.judge(v, all, 1), all.median())
			})
		})
	}
}

// TestClientLeavesASlowDistantHome delays a home by too little to make updates late, so only trials move the client.
func TestClientLeavesASlowDistantHome(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-virtual runs it")
	}
	runSites(t, faultFree(t, "clients=1"), func(c *sites) {
		median := func(conn *client.Client) time.Duration {
			times := make([]time.Duration, 20)
			for i := range times {
				began := time.Now()
				if _, err := conn.Submit(c.ctx, c.heavy.payload); err != nil {
					c.t.Fatal(err)
				}
				times[i] = time.Since(began)
			}
			slices.Sort(times)
			return times[len(times)/2]
		}
		healthy := median(c.heavy.clients[0])

		cfg := client.FromCluster(c.files.Config, c.keys[maxClientKeys-1])
		cfg.Home = c.heavy.clients[0].Replicas()[0].ID
		c.host(cfg.Home).ChangePath(c.host(0), func(p *memnet.Path) { p.Delay += 500 * time.Millisecond })
		conn, err := client.Dial(c.ctx, cfg) // only a new connection gets the delay
		if err != nil {
			c.t.Fatal(err)
		}
		defer conn.Close()
		vtime.Elapse(10 * time.Second)
		if !conn.Replicas()[0].Connected {
			c.t.Fatal("the client is not connected to its home")
		}
		medians := []time.Duration{median(conn), median(conn), median(conn), median(conn)}
		c.t.Logf("median of 20 calls: %v with a healthy home, and then %v with a slow one", healthy, medians)
		if medians[3] > healthy*3/2 {
			c.t.Error("want the last median within 1.5 times that of a healthy home")
		}
	})
}
