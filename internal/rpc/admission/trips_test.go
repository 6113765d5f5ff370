package admission

import (
	"testing"
	"time"
)

func TestQueuesDoNotRaiseTheRoundTrip(t *testing.T) {
	for name, x := range map[string]struct {
		known, measured, want time.Duration
		route                 time.Duration
		overloaded            bool
		lateRounds            int
	}{
		"longer route":      {known: 20 * ms, measured: 200 * ms, want: 200 * ms},
		"held PONGs":        {known: 20 * ms, measured: 900 * ms, want: 300 * ms},
		"unknown":           {known: 20 * ms, want: 20 * ms},
		"first measurement": {measured: 200 * ms, overloaded: true, want: 200 * ms},
		"shorter route":     {known: 200 * ms, measured: 20 * ms, overloaded: true, want: 20 * ms},
		"overload":          {known: 20 * ms, measured: 200 * ms, overloaded: true, lateRounds: 4, want: 20 * ms},
		"rerouted":          {known: 20 * ms, measured: 900 * ms, route: 200 * ms, overloaded: true, want: 200 * ms},
		"no queue":          {known: 20 * ms, measured: 900 * ms, overloaded: true, lateRounds: 5, want: 900 * ms},
	} {
		previous, c := newDriver(), newDriver()
		previous.measureDelays(Delays{RoundTrips{x.known, x.known}, 0, time.Hour})
		c.inherit(&previous.controller)
		if x.overloaded {
			c.sweep(longWait, 0)
		}
		for range x.lateRounds {
			c.runBatch(minWindow, 2*time.Second)
		}
		c.measureDelays(Delays{RoundTrips{x.measured, x.measured}, x.route, 300 * ms})
		if got := c.trips; got != (RoundTrips{x.want, x.want}) {
			t.Errorf("%s: %v, want %v", name, got, x.want)
		}
	}
}
