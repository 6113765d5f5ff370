package gateway

import (
	"testing"
	"time"
)

// TestRetriedLeadIsBounded checks the queue after takeRound has long sent the oldest entries, because new results had
// to wait for buffer space.
func TestRetriedLeadIsBounded(t *testing.T) {
	now, q := time.Now(), &resultQueue{}
	add := func(n int, age time.Duration, retried bool) {
		for range n {
			q.entries = append(q.entries, queuedResult{size: 250e3, since: now.Add(-age), retried: retried})
		}
	}
	add(300, 5*time.Second, true)
	add(100, 0, false)
	for range 256 { // 64 MB
		q.chargeRetried(0, now)
		q.remove(0)
	}
	run := 0
	for i, _ := q.next(now); !q.entries[i].retried; i, _ = q.next(now) {
		q.chargeRetried(i, now)
		q.remove(i)
		run++
	}
	if run > 1 {
		t.Errorf("%d new results in a row overtake the retried ones", run)
	}
}
