package client

import "time"

// throttle limits the pending updates of a client that has found every replica overloaded. Without it, each excess
// update would be signed, sent to every replica and refused by each, which takes CPU time from the other updates.
//
// The limit falls when a correct replica refuses an update, and rises when an update succeeds without such a refusal.
// Byzantine replicas alone can therefore neither start the throttle nor keep the limit low.
type throttle struct {
	limit int       // of pending updates
	until time.Time // when the limit ends; zero if there is none
}

// start begins or prolongs the limit after all replicas have refused an update.
func (t *throttle) start(pending int, period time.Duration) {
	now := time.Now()
	if !now.Before(t.until) {
		t.limit = max(1, pending)
	}
	t.until = now.Add(period)
}

// adjust changes the limit, but not below 1.
func (t *throttle) adjust(by int) {
	if !t.until.IsZero() {
		t.limit = max(1, t.limit+by)
	}
}

// refuses reports whether a new update exceeds the limit. The limit ends when it has refused nothing for a period.
func (t *throttle) refuses(pending int, period time.Duration) bool {
	if t.until.IsZero() {
		return false
	}
	switch now := time.Now(); {
	case !now.Before(t.until):
		*t = throttle{}
	case pending >= t.limit:
		t.until = now.Add(period)
		return true
	}
	return false
}
