package overload_test

import (
	"testing"
	"time"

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
