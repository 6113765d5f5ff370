package client

import (
	"math"
	"time"

	"github.com/primebft/prime/internal/proto/group"
)

// pressurePeriods is for how many periods of Config.Retry a sign of overload counts.
const pressurePeriods = 3

// pressure is what a client has recently seen of an overload. It is guarded by Client.mu.
type pressure struct {
	refusing group.Set // replicas that have refused an update as overloaded
	since    time.Time // the first of those refusals
	home     time.Time // the last such refusal by the home replica
	until    time.Time // see pressed

	latency time.Duration // moving average, from sending an update to its result
	sampled time.Time
	rate    float64 // results per second at that time, a moving average over one second
}

// pressed reports whether f+1 replicas have recently been overloaded. A late update is then probably waiting at a
// correct replica, and a copy would only add to the load.
func (c *Client) pressed() bool {
	return !c.pressure.until.IsZero() && time.Now().Before(c.pressure.until)
}

func (c *Client) noteOverloaded(replica group.ID) {
	s, now, span := &c.pressure, time.Now(), pressurePeriods*c.retryInterval()
	if replica == c.links[0].id {
		s.home = now
	}
	if now.Sub(s.since) > span {
		s.refusing, s.since = 0, now
	}
	if s.refusing = s.refusing.With(replica); s.refusing.Len() >= c.enough() {
		if !c.pressed() {
			c.returnHome()
		}
		s.until = now.Add(span)
	}
}

// returnHome undoes the moves that the first refusals of an overload have caused. Homes spread clients evenly.
func (c *Client) returnHome() {
	c.router.Ranking = newRouter(c.config()).Ranking
	c.router.Expect(c.router.expected)
	c.router.SetRoundTrip(c.RoundTrip())
	for p := c.queue.first; p != nil; p = p.next {
		p.timing = untimed
	}
}

func (c *Client) noteResult(p *Pending) {
	s := &c.pressure
	s.sampled, s.rate = time.Now(), s.resultRate()+1
	s.latency += (s.sampled.Sub(p.began) - s.latency) / 16
}

func (s *pressure) resultRate() float64 { return s.rate * math.Exp(-time.Since(s.sampled).Seconds()) }

// batchLimit returns how many updates may share a signature. A replica admits a batch whole, so batches start small,
// and grow to what the cluster has lately executed for this client in a second. Under overload they must not be more
// than a moment's work. That limit outlasts the refusals, because the throttle ends those before the overload.
func (c *Client) batchLimit() int {
	const initial, least, perSecond = 32, 4, 16
	if until := c.pressure.until; until.IsZero() || !c.throttled() && time.Since(until) > c.callTimeout() {
		return max(initial, int(c.pressure.resultRate()))
	}
	return max(least, int(c.pressure.resultRate()/perSecond))
}

// tooLate reports whether an update that has waited in the client would probably miss its deadline. Calls wait in
// order, so a lasting overload would otherwise send only updates whose callers are about to give up.
func (c *Client) tooLate(p *Pending) bool {
	s, now := &c.pressure, time.Now()
	if c.throttled() && now.After(p.lastTry()) {
		return true
	}
	left := p.deadline.Sub(now)
	return now.Sub(s.sampled) < c.retryInterval() && left < min(2*s.latency, now.Sub(p.called))
}
