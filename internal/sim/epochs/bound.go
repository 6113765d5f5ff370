package epochs

import (
	"time"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/bound"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/check"
	"github.com/primebft/prime/internal/sim/driver"
	"github.com/primebft/prime/internal/sim/kernel"
)

// pledge is an update that a correct member has accepted while all were there, and has to execute within the
// bound.
type pledge struct {
	by *site
	at clock.Instant
}

// allows is the bound in the last epoch.
func (c *court) allows() time.Duration {
	p, r := c.y.plan, c.y.newest
	s := bound.SettingsOf(r.Shared.CoreConfig(driver.LocalSettings(1, p.node, r.Cluster)))
	return check.AfterFaults(s, bound.Delays{Bounded: p.net.LatencyMax, Timely: p.net.TimelyMax, Commit: p.commit})
}

// leaveGrace is membership.Self.Grace.
func (t *term) leaveGrace() time.Duration {
	s := bound.SettingsOf(t.reign.Shared.CoreConfig(t.Settings))
	return bound.Published(s, 2*t.world.plan.net.TimelyMax).LeaveGrace()
}

// works reports whether every correct member of the last epoch has shown that it works: it has executed an
// update within the bound.
func (c *court) works() bool {
	y := c.y
	// The updates go straight to the cores, so they are lost if an epoch has ended between two calls.
	if c.held == nil || c.heldIn != nil && c.heldIn != y.newest {
		c.held, c.heldIn = map[check.UpdateKey]*pledge{}, y.newest
		for _, s := range y.newest.sites {
			if !s.Byzantine() && !s.gone {
				u := wire.Update{Client: kernel.ClientID(2000 + int(s.Number)), Seq: uint64(y.Calendar()) / 1000,
					Payload: []byte("works")}
				c.held[check.UpdateKey{Client: u.Client, Seq: u.Seq}] = &pledge{s, y.Now}
				y.report.Accepted++
				s.submit(u)
			}
		}
	}
	for key, p := range c.held {
		if took := y.Now.Sub(p.at); took > c.allows() {
			y.Fatalf("%s has accepted update %d but not executed it for %v; the bound is %v", p.by, key.Seq, took,
				c.allows())
			break
		}
	}
	return len(c.held) == 0
}

// redeem notes what a replica has executed that it had accepted.
func (c *court) redeem(t *term, e *effect.Delivery) {
	for i := 0; i < len(e.Updates) && len(c.held) > 0; i++ {
		key := check.KeyOf(&e.Updates[i])
		if p := c.held[key]; p != nil && p.by == t.site {
			c.meets(t, key, p)
		}
	}
}

// meets demands that an update has been executed within the bound.
func (c *court) meets(t *term, key check.UpdateKey, p *pledge) {
	delete(c.held, key)
	r, took, bound := &c.y.report, c.y.Now.Sub(p.at), c.allows()
	if c.redeemed != nil {
		c.redeemed(key, took)
	}
	if took > bound {
		c.y.Fatalf("%s executes an update after %v; the bound is %v", t, took, bound)
	}
	if r.Held++; r.Bound == 0 || float64(took)/float64(bound) > float64(r.Took)/float64(r.Bound) {
		r.Took, r.Bound = took, bound
	}
}
