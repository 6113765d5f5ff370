package verified

import (
	"testing"
	"time"

	"github.com/primebft/prime/cmd/prime-etcd/internal/store"
)

// A lease of 10 s is observed every 100 ms, while ordered time is ahead and advances at half speed with each update.
func TestLeaseLastsItsRealDuration(t *testing.T) {
	const ttl, never = 10 * time.Second, time.Hour
	for name, c := range map[string]struct {
		renewed, stalled, resumed, behind time.Duration
		want                              time.Duration
	}{
		"plain":                       {never, never, never, never, ttl},
		"renewal keeps the deadline":  {4 * time.Second, never, never, never, 14 * time.Second},
		"a stall takes half the time": {never, time.Second, 30 * time.Second, never, 35 * time.Second},
		"clocks catch up":             {never, never, never, time.Second, ttl},
		"clocks agree":                {never, never, never, 0, time.Minute},
	} {
		var s stopwatches
		timer, begun := store.LeaseTimer{ID: 1, TTL: 10, Deadline: ttl.Milliseconds()}, time.Now()
		passed, ordered := time.Duration(0), int64(0)
		for ; passed < time.Minute; passed += 100 * time.Millisecond {
			if passed == c.renewed {
				timer.Renewals++
			}
			due, update := s.observe(observation{now: begun.Add(passed), ordered: ordered, ahead: passed < c.behind,
				timers: []store.LeaseTimer{timer}})
			if len(due) > 0 {
				break
			}
			if update && (passed < c.stalled || passed >= c.resumed) {
				ordered = passed.Milliseconds() / 2
			}
		}
		if passed < c.want || passed > c.want+300*time.Millisecond {
			t.Errorf("%s: due after %v, want %v", name, passed, c.want)
		}
	}
}
