package client

import (
	"context"
	"errors"
	"time"

	"github.com/primebft/prime/internal/sys/choice"
)

// Between sites, an attack can make a correct home replica almost as slow as the latency bound. Leaving it then is
// harmful: the next replica may be faulty, or have no rate to spare. The rules in this file keep the caller's bound for
// a client with a correct home (docs/spec/latency-bound.md).

// homeGrace is what home gets beyond the retry interval. The sum exceeds the bound within one view for the preset wan.
const homeGrace = 2 * time.Second

// keepsHome reports whether these rules apply. They do not if home is silent, or the cluster is overloaded. The caller
// holds c.mu.
func (c *Client) keepsHome() bool {
	if !c.config().adaptive || c.router.policy != choice.PreferHome || !c.router.Distant() {
		return false
	}
	home := c.links[0]
	return !c.pressed() && home.ready() && !home.probe.failed(time.Now())
}

// homeRefuses reports whether home has recently refused an update as overloaded.
func (c *Client) homeRefuses() bool {
	return time.Since(c.pressure.home) < pressurePeriods*c.retryInterval()
}

// involveHome follows the first transmission of an update. Home gets more time for it, or a copy if the client is
// using another replica. After a refusal, home gets neither until its early trials are over: the copies would double
// the load, and make it lose those trials.
func (c *Client) involveHome(p *Pending) {
	if p.timing == untimed || c.homeRefuses() || !c.keepsHome() {
		return
	}
	switch home, first, later := c.links[0], p.last, p.retry.Add(homeGrace); {
	case first != home.id:
		p.shadowed = c.sendTo(home, p)
		p.last = first
	case later.Before(p.lastTry()):
		p.retry = later
	}
}

// canceledInGrace reports whether a caller has given up on an update whose retry homeGrace may have postponed.
func (c *Client) canceledInGrace(p *Pending, err error) bool {
	return errors.Is(err, context.Canceled) && time.Since(p.began) >= c.retryInterval() && c.keepsHome()
}

// excusesHome reports whether the client stays at home although it has copied a late update. It leaves once an update
// has been overtaken or has outlasted home's time, or home has completed none on its own for as long.
func (c *Client) excusesHome(p *Pending) bool {
	r := &c.router
	if p.attempt.Replica != 0 || p.attempt.Trial || !c.keepsHome() || p.update.Busy().Has(c.links[0].id) {
		return false
	}
	if r.homeServed.Sub(p.began) > c.RoundTrip() { // a correct replica introduces a client's updates in order
		return false
	}
	if r.homeLate.IsZero() {
		r.homeLate = p.began
	}
	return max(time.Since(p.began), time.Since(r.homeLate)) < c.retryInterval()+homeGrace
}
