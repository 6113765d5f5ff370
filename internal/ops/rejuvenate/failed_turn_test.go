package rejuvenate

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/internal/engine/membership"
)

func TestFailedTurnIsRepeatedFirst(t *testing.T) {
	inWorld(t, 1, 1, func(w *world) {
		w.fails[3] = errors.New("exit status 255")
		if err := w.run(Plan{Once: true}, time.Hour); !errors.Is(err, w.fails[3]) {
			w.t.Fatal(err)
		}
		rotatesItself(w, 3) // which makes it the next leader
		clear(w.fails)
		_ = w.run(Plan{Every: 24 * time.Hour}, time.Hour)
		if len(w.order) != 2 || w.order[1] != 3 || w.at[1] != membership.RenewalPause {
			w.t.Errorf("turns %v at %v, want r3 again when it can rotate its key", w.order, w.at)
		}
	})
}

func TestTimeoutEndsAHungCommand(t *testing.T) {
	inWorld(t, 1, 1, func(w *world) {
		w.hangs = true
		err := w.run(Plan{Once: true}, time.Hour)
		took := time.Since(w.begun) - w.at[0]
		if err == nil || !strings.Contains(err.Error(), "did not finish within 15m") || took != 15*time.Minute {
			w.t.Errorf("after %v: %v, want the timeout after 15 minutes", took, err)
		}
	})
}

// TestOnceCountsOnlyItsOwnTurns: an operator who starts a round, for example with a new image, gets all of it.
func TestOnceCountsOnlyItsOwnTurns(t *testing.T) {
	t.Parallel()
	for name, earlier := range map[string]func(*world){
		"a failed round, and then regular turns": func(w *world) {
			w.fails[3] = errors.New("exit status 1")
			_ = w.run(Plan{Once: true}, time.Hour)
			clear(w.fails)
			_ = w.run(Plan{Every: time.Hour}, 330*time.Minute)
		},
		"stopped during a turn": func(w *world) { _ = w.run(Plan{Every: time.Hour}, w.away/2) },
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, 1, 1, func(w *world) {
				earlier(w)
				w.order = nil
				if err := w.run(Plan{Once: true}, time.Hour); err != nil || len(w.order) != len(w.said) {
					w.t.Errorf("turns %v, want each replica once: %v", w.order, err)
				}
			})
		})
	}
}
