package rejuvenate

import (
	"context"
	"errors"
	"testing"
	"time"
)

func TestSchedulerFollowsTheClusterBetweenTurns(t *testing.T) {
	inWorld(t, 1, 1, func(w *world) {
		var seenAfter time.Duration
		w.in(time.Hour, func() { seenAfter = time.Since(w.begun) }) // runs in the first Look from then on
		if err := w.run(Plan{Every: 24 * time.Hour}, 2*time.Hour); !errors.Is(err, context.DeadlineExceeded) {
			w.t.Fatal(err)
		}
		if seenAfter < time.Hour || seenAfter > time.Hour+15*time.Minute || len(w.order) != 1 {
			w.t.Errorf("a change after one hour was seen after %v, with the turns %v", seenAfter, w.order)
		}
	})
}
