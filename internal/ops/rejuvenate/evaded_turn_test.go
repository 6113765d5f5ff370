package rejuvenate

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime/internal/engine/membership"
)

// rotatesItself is a key rotation that a replica requests without having been cleaned.
func rotatesItself(w *world, id int) {
	w.cluster.Replicas = slices.Clone(w.cluster.Replicas)
	w.cluster.Replicas[id-1].PublicKey = w.key()
	w.begins(w.cluster.Epoch + 1)
}

// The epoch number selects the first leader, and any replica can raise that number once in ten minutes. A compromised
// replica must not escape its turn by always being the next leader.
func TestReplicaCannotEvadeItsTurn(t *testing.T) {
	for _, size := range [][2]int{{1, 0}, {1, 1}, {2, 1}} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			inWorld(t, size[0], size[1], func(w *world) {
				const intruder, days = 2, 30
				n := len(w.cluster.Replicas)
				for day := range days {
					for i := range n {
						w.in(time.Duration(day)*24*time.Hour+time.Hour+time.Duration(i)*membership.RenewalPause, func() {
							if int(w.cluster.Epoch)%n+1 != intruder {
								rotatesItself(w, intruder)
							}
							for r := range w.said {
								w.said[r].Leader = 0 // world.Clean objects to cleaning a leader, which is allowed here
							}
						})
					}
				}
				err := w.run(Plan{Every: 24 * time.Hour}, days*24*time.Hour-time.Hour)
				if !errors.Is(err, context.DeadlineExceeded) {
					w.t.Fatal(err)
				}
				if !slices.Contains(w.order[:2*n], intruder) {
					w.t.Errorf("r%d had no turn in two rounds; any in %d turns: %v", intruder, len(w.order),
						slices.Contains(w.order, intruder))
				}
			})
		})
	}
}

// A compromised replica can make the script fail, and rotate its key itself. That is no cleaning.
func TestFailedScriptIsNoCleaning(t *testing.T) {
	inWorld(t, 1, 1, func(w *world) {
		const intruder = 3 // has the first turn
		w.fails[intruder] = errors.New("exit status 255")
		if err := w.run(Plan{Once: true}, time.Hour); err == nil || !slices.Equal(w.order, []int{intruder}) {
			w.t.Fatalf("turns %v: %v", w.order, err)
		}
		rotatesItself(w, intruder)
		if err := w.run(Plan{Once: true}, 24*time.Hour); err == nil {
			w.t.Errorf("the script never succeeded for r%d, but the schedule reports: %s", intruder,
				w.events[len(w.events)-1].Text)
		}
	})
}
