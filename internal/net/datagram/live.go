package datagram

import (
	"time"

	"github.com/primebft/prime/internal/proto/clock"
)

// Times of probing.
const (
	probeUrgent = 50 * time.Millisecond  // between probes of a link that is in doubt
	probeAgain  = 100 * time.Millisecond // between probes after the second without an answer
	probeBusy   = 200 * time.Millisecond // between probes of an idle TIMELY link
	probeIdle   = time.Second            // and of another
	probeRest   = 5 * time.Second        // and of one that rests
	probeRare   = 2 * time.Second        // between probes of a link that does not answer
	deadAfter   = time.Second            // of silence, and eight round trips, and deadProbes probes without an answer
	deadProbes  = 9                      // at 20 % loss in both directions, so many fail in a row once in 10,000 times
	deafAfter   = 10                     // repetitions of the last segment that nothing came of
	comeBack    = 3                      // answers in a row after which a link that was silent is used again
)

// live is what is known of whether datagrams get through, both ways.
type live struct {
	interval time.Duration // between probes while all is well
	rests    bool          // see Options
	wary     bool          // an answer is expected: the probe at at is not put off
	up       bool
	ever     bool // it has been up
	answers  int  // in a row, while not up
	missed   int  // probes since the last sign of life
	sign     clock.Instant
	at       clock.Instant // of the next probe
	pause    time.Duration // before the next, while not up
	probe    uint64        // number of the last probe
	sent     [16]clock.Instant
	owed     uint64 // the probe of the peer that is to be answered
	owing    bool
	news     bool // up has changed
}

// heard notes a sign of life: the peer has received something that was sent a moment ago.
func (l *Link) heard(now clock.Instant) {
	v := &l.live
	v.sign, v.missed, v.wary = now, 0, false
	if v.up {
		v.at = now.Add(l.silence())
	}
}

// silence is how long after a sign of life the next probe is due.
func (l *Link) silence() time.Duration {
	if l.live.rests && l.out.flying == 0 {
		return probeRest
	}
	return l.live.interval
}

// expect makes probing begin at a time, unless there is a sign of life before.
func (v *live) expect(at clock.Instant) { v.at, v.wary = min(v.at, at), true }

// fail makes the link go down.
func (v *live) fail() {
	v.news = v.news || v.up
	v.up, v.answers, v.pause = false, 0, probeUrgent
}

// due reports whether a probe is to be sent now.
func (l *Link) due(now clock.Instant) bool {
	v := &l.live
	if now < v.at {
		return false
	}
	if v.up && v.missed == 0 && !v.wary && now.Sub(v.sign) < l.silence() {
		v.at = v.sign.Add(l.silence())
		return false
	}
	return true
}

// ask is the next probe's nonce.
func (l *Link) ask(now clock.Instant) uint64 {
	v := &l.live
	if v.missed == 0 {
		v.sign = max(v.sign, now.Add(-v.interval)) // the peer was not silent while nobody asked
	}
	if v.up && v.missed >= deadProbes && now.Sub(v.sign) >= max(deadAfter, 8*l.rtt.smooth) {
		l.down()
	}
	v.probe++
	v.missed++
	v.sent[v.probe%uint64(len(v.sent))] = now
	switch {
	case v.up && v.missed > 1:
		v.at = now.Add(probeAgain)
	case v.up:
		v.at = now.Add(min(v.interval, probeBusy))
	case v.answers > 0:
		v.at = now.Add(probeUrgent)
	default:
		v.at = now.Add(v.pause)
		v.pause = min(2*v.pause, probeRare)
	}
	return l.secret(probeNumbers + v.probe)
}

// probeNumbers is where the numbers of probes begin among those of secrets.
const probeNumbers = 1 << 63

// answered takes an answer to a probe. One that was never sent is a lie; one that is too old to be remembered says nothing.
func (l *Link) answered(now clock.Instant, nonce uint64) {
	v := &l.live
	if l.widened(nonce) {
		return
	}
	for n := v.probe; n > 0 && n+uint64(len(v.sent)) > v.probe; n-- {
		if l.secret(probeNumbers+n) != nonce {
			continue
		}
		at := &v.sent[n%uint64(len(v.sent))]
		if *at == clock.Never {
			return // answered before
		}
		l.rtt.sample(now.Sub(*at))
		l.out.congestion.sample(now, now.Sub(*at))
		l.arrived = max(l.arrived, *at)
		*at = clock.Never
		l.heard(now)
		if v.up {
			return
		}
		v.answers++
		if !v.ever || v.answers >= comeBack {
			v.up, v.ever, v.news = true, true, true
			l.width.reset(now)
			return
		}
		v.at = now
		return
	}
}

// rtt is the round trip, as TCP estimates it (RFC 6298).
type rtt struct {
	smooth, variance time.Duration
	known            bool
}

func (r *rtt) sample(d time.Duration) {
	d = max(d, 0)
	if !r.known {
		r.smooth, r.variance, r.known = d, d/2, true
		return
	}
	off := r.smooth - d
	if off < 0 {
		off = -off
	}
	r.variance += (off - r.variance) / 4
	r.smooth += (d - r.smooth) / 8
}

func clamp(d, least, most time.Duration) time.Duration { return min(most, max(least, d)) }
