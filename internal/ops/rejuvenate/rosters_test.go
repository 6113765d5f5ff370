package rejuvenate

import (
	"testing"
	"time"
)

// A replica that is copying rosters delays a rejuvenation. One that always says so does not prevent it.
func TestWaitsForRosters(t *testing.T) {
	inWorld(t, 1, 0, func(w *world) {
		w.said[0].Collecting = true
		if err := w.run(Plan{Once: true}, time.Hour); err != nil || w.at[0] < rosterTime || w.at[0] > rosterTime+look {
			t.Errorf("rejuvenations at %v, error %v", w.at, err)
		}
	})
}
