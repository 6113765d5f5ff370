package monitor

import (
	"time"

	"github.com/primebft/prime/internal/apply/reply"
	"github.com/primebft/prime/internal/proto/wire"
)

// Latency describes a distribution of durations.
type Latency struct {
	MeanMS *float64 `json:"mean_ms,omitempty"` // in the last ten seconds; nil if there were none
	MostMS *float64 `json:"most_ms,omitempty"` // an upper limit of their 99th percentile
	Times  []Bucket `json:"times"`             // since the replica's start
	Nanos  int64    `json:"total_ns"`          // the sum of Times
}

// reading is the content of a histogram at one moment.
type reading struct {
	nanos   int64
	buckets [histogramBuckets]uint64
}

func (h *histogram) read() reading {
	r := reading{nanos: h.total.Load()}
	for i := range r.buckets {
		r.buckets[i] = h.buckets[i].Load()
	}
	return r
}

// since returns Latency.MeanMS and Latency.MostMS for the durations after an earlier reading.
func (r *reading) since(first *reading) (mean, most *float64) {
	var all uint64
	for i := range r.buckets {
		all += r.buckets[i] - first.buckets[i]
	}
	for i, left := 0, all; left > 0; i++ {
		left -= r.buckets[i] - first.buckets[i]
		if left <= all/100 {
			return new(float64(r.nanos-first.nanos) / float64(all) / 1e6), new(float64(uint64(1)<<i) / 1e6)
		}
	}
	return nil, nil
}

// A generation of arrivals ends at this age or size. The age is a client's default timeout.
const (
	generationAge  = 30 * time.Second
	generationSize = 1 << 14
)

// arrivals holds when the updates that have waited for admission first arrived. A refused update may never be executed,
// so only two generations are kept.
type arrivals struct {
	current, previous map[reply.Key]time.Duration
	began             time.Duration // of the current generation
}

// expire starts a new generation if that is due.
func (a *arrivals) expire(now time.Duration) {
	if now-a.began >= generationAge || len(a.current) >= generationSize {
		*a = arrivals{previous: a.current, began: now}
	}
}

func (a *arrivals) add(key reply.Key, at, now time.Duration) {
	a.expire(now)
	if _, known := a.find(key); known {
		return
	}
	if a.current == nil {
		a.current = map[reply.Key]time.Duration{}
	}
	a.current[key] = at
}

func (a *arrivals) empty() bool { return len(a.current)+len(a.previous) == 0 }

func (a *arrivals) find(key reply.Key) (at time.Duration, known bool) {
	if at, known = a.current[key]; !known {
		at, known = a.previous[key]
	}
	return at, known
}

func (a *arrivals) remove(key reply.Key) {
	delete(a.current, key)
	delete(a.previous, key)
}

// Waited records how long a batch has waited for admission, before it is accepted or refused. Waits below a millisecond
// are ignored, so that only queued updates cost memory.
func (u *UpdateStats) Waited(batch wire.Batch, wait time.Duration) {
	if wait < time.Millisecond {
		return
	}
	now := time.Since(u.began)
	u.mu.Lock()
	defer u.mu.Unlock()
	for i := range batch {
		u.arrivals.add(reply.Key{Client: batch[i].Client, Seq: batch[i].Seq}, now-wait, now)
	}
}

// timeExecuted adds an executed update to the histograms. own is set if this replica has introduced it. The caller
// holds mu.
func (u *UpdateStats) timeExecuted(key reply.Key, own bool, now time.Duration) {
	began, known := now, false
	if at, accepted := u.accepted[key]; accepted && own {
		delete(u.accepted, key)
		u.times.add(now - at)
		began, known = at, true
	}
	if at, waited := u.arrivals.find(key); waited {
		u.arrivals.remove(key)
		began, known = min(began, at), true
	}
	if known {
		u.calls.add(now - began)
	}
}
