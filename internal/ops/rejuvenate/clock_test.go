package rejuvenate

import (
	"errors"
	"slices"
	"testing"
	"time"
)

// TestClockWasAhead: times that were recorded ten years ahead exempt no replica, and a cycle ends.
func TestClockWasAhead(t *testing.T) {
	t.Parallel()
	for name, plan := range map[string]Plan{"once": {Once: true}, "resumed": {Once: true}, "every": {Every: time.Hour}} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, 1, 1, func(w *world) {
				m, err := Open(w.dir, w.cluster)
				if err != nil {
					t.Fatal(err)
				}
				c, err := w.Look(t.Context())
				if err != nil {
					t.Fatal(err)
				}
				future := time.Now().AddDate(10, 0, 0)
				if m.Cleaned[c.turns()[2].permanent()] = future; name == "resumed" {
					m.Cycle = future
				}
				if err := errors.Join(m.save(), m.Close()); err != nil {
					t.Fatal(err)
				}
				err = w.run(plan, 8*time.Hour)
				if cleaned := slices.Compact(slices.Sorted(slices.Values(w.order))); len(cleaned) != 6 ||
					plan.Once && (err != nil || len(w.order) != 6) {
					t.Errorf("%v; cleaned: %v", err, w.order)
				}
			})
		})
	}
}

// TestClampKeepsTheOrder: while the clock is behind, the replica that was cleaned longest ago is still the next.
func TestClampKeepsTheOrder(t *testing.T) {
	t.Parallel()
	now := time.Now()
	m := Memory{Cleaned: map[string]time.Time{"a": now.Add(time.Hour), "b": now.Add(2 * time.Hour)}}
	if m.clamp(now); !m.Cleaned["a"].Before(m.Cleaned["b"]) || !m.Cleaned["b"].Before(now) {
		t.Errorf("at %v: %v", now, m.Cleaned)
	}
}
