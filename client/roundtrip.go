package client

import (
	"slices"
	"time"

	"github.com/primebft/prime/internal/sys/choice"
)

// roundTripSamples is how many measurements of a link count: by default, those of a minute.
const roundTripSamples = 12

// roundTrips holds the measurements of one link. It is guarded by link.mu.
type roundTrips struct {
	samples []time.Duration // the newest last
	ping    uint64          // number of the Ping that is being timed; 0 if none is
	sent    time.Time
}

func (r *roundTrips) add(sample time.Duration) {
	r.samples = append(r.samples[max(0, len(r.samples)+1-roundTripSamples):], sample)
}

// shortest is the link's round-trip time, without temporary queues. It is 0 if the replica has never responded.
func (r *roundTrips) shortest() time.Duration {
	if len(r.samples) == 0 {
		return 0
	}
	return slices.Min(r.samples)
}

// timePing starts a measurement.
func (l *link) timePing(number uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.trips.ping, l.trips.sent = number, time.Now()
}

// timePong ends a measurement, unless the Ping may have waited behind updates that the replica was not reading.
func (l *link) timePong(number uint64) {
	l.mu.Lock()
	valid, sample := number != 0 && number == l.trips.ping, time.Since(l.trips.sent)
	if valid {
		l.trips.ping = 0
	}
	l.mu.Unlock()
	if valid && !l.probe.Backlogged() {
		l.measured(sample)
	}
}

// measured records one round trip, and updates the client's timers.
func (l *link) measured(sample time.Duration) {
	l.mu.Lock()
	l.trips.add(sample)
	l.mu.Unlock()
	c := l.c
	c.mu.Lock()
	defer c.mu.Unlock()
	all := make([]time.Duration, len(c.links))
	for i, other := range c.links {
		other.mu.Lock()
		all[i] = other.trips.shortest()
		other.mu.Unlock()
	}
	slices.Sort(all)
	c.roundTrip.Store(int64(all[max(0, len(all)-c.enough())]))
	c.configure()
}

// RoundTrip returns the (f+1)-th longest of the client's round-trip times to the replicas. Byzantine replicas cannot
// raise it above that of a correct one. Above 100 ms, the defaults of Config.Retry and Config.Timeout grow in
// proportion to it, at most tenfold.
func (c *Client) RoundTrip() time.Duration { return time.Duration(c.roundTrip.Load()) }

func (c *Client) stretch(timer time.Duration) time.Duration {
	return choice.Stretch(timer, c.RoundTrip())
}

// retryInterval returns the effective Config.Retry.
func (c *Client) retryInterval() time.Duration {
	cfg := c.config()
	if cfg.adaptive {
		return c.stretch(cfg.Retry)
	}
	return cfg.Retry
}

// callTimeout returns the effective Config.Timeout.
func (c *Client) callTimeout() time.Duration {
	cfg := c.config()
	if cfg.defaultTimeout {
		return c.stretch(cfg.Timeout)
	}
	return cfg.Timeout
}
