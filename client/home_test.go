package client

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/primebft/prime/internal/proto/group"
)

// burstTaking submits updates, and answers them after a latency. Home answers Pings meanwhile.
func burstTaking(t *testing.T, c *Client, count int, latency time.Duration) []*Pending {
	updates := submitAll(t, c, count)
	for range latency / (100 * time.Millisecond) {
		elapse(c, 100*time.Millisecond)
		c.links[0].probe.Heard()
	}
	for _, p := range updates {
		succeed(c, p)
	}
	return updates
}

func TestDistantClientLeavesHomeOnlyBeyondTheBound(t *testing.T) {
	t.Parallel()
	for latency, stays := range map[time.Duration]bool{3300 * time.Millisecond: true, 4100 * time.Millisecond: false} {
		synctest.Test(t, func(t *testing.T) {
			c := distant(t, 2, 100*time.Millisecond)
			copies := extraCopies(burstTaking(t, c, 100, latency))
			atHome := c.router.Current(time.Now()) == 0
			if atHome != stays || stays && copies > 2*copyBurst {
				t.Errorf("after %v: at home %v, %d copies", latency, atHome, copies)
			}
		})
	}
}

// A faulty replica that has attracted the client must not be the only one to get an update.
func TestHomeGetsUpdatesWhileTheClientIsAway(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, away := distant(t, 1, 100*time.Millisecond), group.Set(0).With(3)
		burstTaking(t, c, 1, 4100*time.Millisecond) // r3 gets the last copy
		p := submitAll(t, c, 1)[0]
		refuseAsOverloaded(c, p, 1)
		if p.route.Asked() != away.With(1) {
			t.Errorf("the update went to %v, want r1 and r3", p.route.Asked())
		}
		if next := submitAll(t, c, 2)[0]; next.route.Asked() != away {
			t.Errorf("after home's refusal, an update went to %v, want r3", next.route.Asked())
		}
	})
}

// Home answers Pings and serves some updates, but drops another.
func TestSelectiveHomeIsNotExcused(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*testing.T, *Client, *Pending){
		"deadline": func(_ *testing.T, c *Client, p *Pending) { c.giveUp(p, context.DeadlineExceeded) },
		"canceled": func(_ *testing.T, c *Client, p *Pending) { c.giveUp(p, context.Canceled) },
		"overtaken": func(t *testing.T, c *Client, p *Pending) {
			burstTaking(t, c, 2, 300*time.Millisecond)
			succeed(c, p)
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := distant(t, 1, 100*time.Millisecond)
			dropped := submitAll(t, c, 1)[0]
			burstTaking(t, c, 2, 300*time.Millisecond)
			burstTaking(t, c, 0, 2*time.Second)
			end(t, c, dropped)
			if c.router.Current(time.Now()) == 0 {
				t.Errorf("%s: the client stays at home", name)
			}
		})
	}
}

func TestShortDeadlineLeavesHomeNoGrace(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := distant(t, 1, 100*time.Millisecond)
		c.config().Timeout = 3 * time.Second
		if wait := time.Until(submitAll(t, c, 1)[0].route.RetryAt()); wait != 2*time.Second {
			t.Errorf("the retry is due after %v, want 2s", wait)
		}
	})
}

// A sudden load overflows the queue of a correct home, which refuses some updates and completes others late. If such
// clients moved, some replicas would have twice their share and others nothing.
func TestSuddenLoadLeavesDistantClientAtHome(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := distant(t, 1, 100*time.Millisecond)
		callTaking(t, c, 300*time.Millisecond)
		updates := submitAll(t, c, 2)
		burstTaking(t, c, 0, 600*time.Millisecond)
		refuseAsOverloaded(c, updates[1], 1)
		burstTaking(t, c, 0, 700*time.Millisecond)
		for i, p := range updates {
			if p.route.Asked().Len() != 2 {
				t.Errorf("update %d went to %v, want two replicas", i, p.route.Asked())
			}
			succeed(c, p)
			if c.router.Current(time.Now()) != 0 {
				t.Fatalf("update %d has moved the client", i)
			}
		}
	})
}

func TestOverloadedHomeGetsNoCopiesDuringItsEarlyTrials(t *testing.T) {
	t.Parallel()
	for wait, want := range map[time.Duration]int{5 * time.Second: 1, 7 * time.Second: 2} {
		synctest.Test(t, func(t *testing.T) {
			c := distant(t, 1, 100*time.Millisecond)
			p := submitAll(t, c, 1)[0]
			refuseAsOverloaded(c, p, 1)
			succeed(c, p)
			burstTaking(t, c, 0, wait)
			if next := submitAll(t, c, 2)[1]; next.route.Asked().Len() != want { // the first is home's trial
				t.Errorf("%v later, an update went to %v, want %d replicas", wait, next.route.Asked(), want)
			}
		})
	}
}
