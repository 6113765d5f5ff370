package gateway

import (
	"testing"
	"time"
)

// A retry shows that the caller of an old result still waits, so that result keeps its place before new ones.
func TestRetriedResultIsNotOvertaken(t *testing.T) {
	now := time.Now()
	for _, c := range []struct {
		age     time.Duration
		retried bool
		next    int
	}{{10 * time.Second, true, 0}, {10 * time.Second, false, 1}, {time.Minute, true, 1}} {
		q := resultQueue{entries: []queuedResult{{since: now.Add(-c.age), retried: c.retried}, {since: now}}}
		if next, _ := q.next(now); next != c.next {
			t.Errorf("%+v: entry %d is next", c, next)
		}
	}
}
