package limiter

import (
	"math"
	"time"

	"github.com/primebft/prime/internal/proto/group"
)

const (
	// overloadPeriods is the number of retry intervals for which a refusal counts as a sign of overload.
	overloadPeriods = 3
	// latencySamples is the span of the moving average of the latency.
	latencySamples = 16
	// A batch may always have initialBatch updates. During an overload, that is minBatch, and the results of one second
	// are divided into batchesPerSecond.
	initialBatch, minBatch, batchesPerSecond = 32, 4, 16
)

// overload collects the refusals of all updates.
type overload struct {
	refusers group.Set // replicas that have refused an update as overloaded
	since    time.Time // the first of those refusals
	until    time.Time // end of the last overload; zero if there has been none
}

// Overloaded reports whether f+1 replicas have recently been overloaded. A late update is then probably waiting at a
// correct replica, and a copy would only add to the load.
func (l *Limiter) Overloaded(now time.Time) bool { return now.Before(l.overload.until) }

// NoteOverloaded records that a replica has refused an update as overloaded. It reports whether this has changed
// Overloaded from false to true.
func (l *Limiter) NoteOverloaded(replica group.ID, now time.Time) (began bool) {
	o, span := &l.overload, overloadPeriods*l.cfg.Retry
	if now.Sub(o.since) > span {
		o.refusers, o.since = 0, now
	}
	o.refusers = o.refusers.With(replica)
	if o.refusers.Len() > l.cfg.F {
		began = !l.Overloaded(now)
		o.until = now.Add(span)
	}
	return began
}

// results estimates how fast the cluster serves this client.
type results struct {
	last    time.Time     // when the last result arrived
	rate    float64       // results per second at that time, a moving average over one second
	latency time.Duration // a moving average, without the wait in the client
}

func (r *results) rateAt(now time.Time) float64 { return r.rate * math.Exp(-now.Sub(r.last).Seconds()) }

// NoteResult records the result of an update that has been pending since began.
func (l *Limiter) NoteResult(began, now time.Time) {
	r := &l.results
	r.last, r.rate = now, r.rateAt(now)+1
	r.latency += (now.Sub(began) - r.latency) / latencySamples
}

// BatchLimit returns how many updates may share a signature. A replica admits a batch whole, so batches start small,
// and grow to this client's results per second. During an overload they are a fraction of that. The lower limit
// outlasts the refusals, because the throttle ends those before the overload is over.
func (l *Limiter) BatchLimit(now time.Time) int {
	rate, until := l.results.rateAt(now), l.overload.until
	if until.IsZero() || !l.Throttled(now) && now.Sub(until) > l.cfg.Timeout {
		return max(initialBatch, int(rate))
	}
	return max(minBatch, int(rate/batchesPerSecond))
}

// TooLate reports whether a call that has waited in the client would probably miss its deadline. Calls wait in order,
// so a lasting overload would otherwise send only updates whose callers are about to give up.
func (l *Limiter) TooLate(call *Call, now time.Time) bool {
	if l.Throttled(now) && now.After(call.LastTry()) {
		return true
	}
	latencyKnown := now.Sub(l.results.last) < l.cfg.Retry
	waited, left := now.Sub(call.start), call.deadline.Sub(now)
	return latencyKnown && left < min(2*l.results.latency, waited)
}
