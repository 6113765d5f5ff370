package admission

import "time"

// Status describes admission control. The totals begin with the epoch.
type Status struct {
	Waiting     int     `json:"waiting"`      // updates
	WaitS       float64 `json:"wait_s"`       // for how long the oldest of them has waited
	OverloadedS float64 `json:"overloaded_s"` // for how long updates have had long waits; 0 if they do not
	// Bottleneck is where admitted updates spend most of their time during an overload, and otherwise empty.
	Bottleneck string `json:"bottleneck,omitempty"`

	InFlight    int     `json:"in_flight"`    // admitted updates without a result
	Window      int     `json:"window"`       // their usual limit; the assured load can exceed it
	WindowBytes int     `json:"window_bytes"` // that of their payloads
	TargetS     float64 `json:"target_s"`     // the time that they should take
	LatencyS    float64 `json:"latency_s"`    // the time that they took recently

	Admitted uint64  `json:"admitted"` // updates
	WaitedS  float64 `json:"waited_s"` // the sum of their waits
	Refused  uint64  `json:"refused"`  // updates that were refused or dropped after waiting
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
	now, c := time.Now(), &q.controller
	c.expire(now)
	return Status{
		Waiting: q.waiting(), WaitS: q.longestWait(now).Seconds(), OverloadedS: c.overload.duration(now).Seconds(),
		InFlight: q.inFlight.plus(q.reserved).updates, Window: c.window.size.updates, WindowBytes: c.window.size.bytes,
		TargetS: c.target(&q.measured).Seconds(), LatencyS: c.window.rounds.latest().Seconds(),
		Admitted: q.accepted, WaitedS: q.waited, Refused: q.refused,
	}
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
