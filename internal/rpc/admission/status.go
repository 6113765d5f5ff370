package admission

import "time"

const (
	// An overload begins when an entry has waited for longWait, and ends when none has for calmAfter. Clients that are
	// refused pause for up to two seconds.
	longWait  = 250 * time.Millisecond
	calmAfter = 3 * time.Second
)

// Status describes admission control. The totals begin with the epoch.
type Status struct {
	Waiting     int     `json:"waiting"`      // updates
	WaitS       float64 `json:"wait_s"`       // for how long the oldest of them has waited
	OverloadedS float64 `json:"overloaded_s"` // for how long updates have had long waits; 0 if they do not
	// Bottleneck is where admitted updates spend most of their time during an overload, and otherwise empty.
	Bottleneck string `json:"bottleneck,omitempty"`

	InFlight    int     `json:"in_flight"`    // admitted updates without a result
	Window      int     `json:"window"`       // their limit
	WindowBytes int     `json:"window_bytes"` // that of their payloads
	TargetS     float64 `json:"target_s"`     // the time that they should take
	LatencyS    float64 `json:"latency_s"`    // the time that they took recently

	Admitted uint64  `json:"admitted"` // updates
	WaitedS  float64 `json:"waited_s"` // the sum of their waits
	Refused  uint64  `json:"refused"`  // updates that were refused or dropped after waiting
}

// meter has the measurements that only Status needs.
type meter struct {
	first, last time.Time // long waits of the latest overload
	waited      float64
	refused     uint64
}

func (m *meter) observe(wait time.Duration, now time.Time) {
	if wait < longWait {
		return
	}
	if now.Sub(m.last) >= calmAfter {
		m.first = now.Add(-wait)
	}
	m.last = now
}

func (q *Queue) longestWait(now time.Time) (wait time.Duration) {
	for _, e := range q.ready {
		wait = max(wait, now.Sub(e.since))
	}
	for _, l := range q.fair.turns {
		wait = max(wait, now.Sub(l.entries[0].since))
	}
	return wait
}

// Status returns the current status, without the bottleneck.
func (q *Queue) Status() Status {
	q.mu.Lock()
	defer q.mu.Unlock()
	now, w, m := time.Now(), &q.window, &q.meter
	w.age(now)
	s := Status{WaitS: q.longestWait(now).Seconds(), InFlight: q.inFlight.plus(q.reserved).updates,
		Window: w.limit.updates, WindowBytes: w.limit.bytes, TargetS: w.target().Seconds(),
		LatencyS: w.latencies[0].Seconds(), Admitted: q.accepted, WaitedS: m.waited, Refused: m.refused}
	if now.Sub(m.last) < calmAfter {
		s.OverloadedS = m.last.Sub(m.first).Seconds()
	}
	s.Waiting = q.waiting()
	return s
}

func (q *Queue) waiting() (updates int) {
	count := func(entries []*Entry) {
		for _, e := range entries {
			updates += e.load.updates
		}
	}
	count(q.ready)
	for _, l := range q.fair.turns {
		count(l.entries)
	}
	return updates
}
