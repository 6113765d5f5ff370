package datagram

import (
	"testing"
	"time"

	"github.com/primebft/prime/internal/lab/transport/emulate/wan"
	"github.com/primebft/prime/internal/proto/wire"
)

// resting is a rig whose links are up, have their size, and rest or not.
func resting(t *testing.T, delay time.Duration, rests bool) *rig {
	r := newRig(t, wan.Profile{Link: wan.Link{Delay: delay}}, 1)
	for _, e := range r.ends {
		for _, l := range e.links {
			l.live.rests = rests
		}
	}
	r.settle()
	r.until(r.now.Add(20 * time.Second))
	return r
}

// TestRest: links that rest stay up, also if a round trip is longer than a second, and send a probe and an answer each
// in probeRest; a message now and then takes a datagram and an acknowledgement, and no probe.
func TestRest(t *testing.T) {
	t.Parallel()
	for _, delay := range []time.Duration{100 * time.Microsecond, 700 * time.Millisecond} {
		r := resting(t, delay, true)
		l := r.ends[0].links[wire.Timely-1]
		l.Changed()
		probes := l.live.probe
		r.until(r.now.Add(time.Minute))
		if !l.Up() || l.Changed() {
			t.Errorf("%s one way: the link does not stay up", delay)
		}
		if delay > probeBusy {
			continue
		}
		if got := l.live.probe - probes; got > uint64(time.Minute/probeRest) {
			t.Errorf("%d probes in a minute", got)
		}
		probes = l.live.probe
		for number := range 60 {
			r.send(0, wire.Timely, number, 100)
			r.until(r.now.Add(time.Second))
		}
		if got := l.live.probe - probes; got > 1 {
			t.Errorf("%d probes beside a message in every second", got)
		}
	}
}

// TestRestIsNoSleep: a way that dies just before a message is sent is given up no later by a link that rests than by
// one that does not, whenever that is; and without a message, too, in the end.
func TestRestIsNoSleep(t *testing.T) {
	t.Parallel()
	noticed := func(c wire.Class, rests, sends bool) (longest time.Duration) {
		for wait := time.Duration(0); wait < probeRest; wait += 170 * time.Millisecond {
			r := resting(t, time.Millisecond, rests)
			r.until(r.now.Add(wait))
			r.mangle = func(int, packet) [][]byte { return nil }
			if sends {
				r.send(0, c, 1, 100)
			}
			died := r.now
			for r.ends[0].links[c-1].Up() && r.now.Sub(died) < time.Minute {
				r.until(r.now.Add(50 * time.Millisecond))
			}
			longest = max(longest, r.now.Sub(died))
		}
		return longest
	}
	for _, c := range []wire.Class{wire.Timely, wire.Bounded} {
		if rested, awake := noticed(c, true, true), noticed(c, false, true); rested > awake {
			t.Errorf("%s: a dead way is noticed after %s, and after %s without rest", c, rested, awake)
		}
		if took := noticed(c, true, false); took > probeRest+2*deadAfter {
			t.Errorf("%s: a dead way is noticed after %s without messages", c, took)
		}
	}
}
