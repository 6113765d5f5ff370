package bridge

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

//make:test-slow
func TestMastersAnswerSoonAfterAnOutage(t *testing.T) {
	skipIfShort(t)
	for k := range 2 {
		for _, seconds := range []time.Duration{90, 170, 335, 480} {
			t.Run(fmt.Sprintf("k=%d,%ds", k, seconds), func(t *testing.T) {
				simulate(t, 1, k, func(w *world) {
					w.setOffline(w.all...)
					w.submit(w.all...)
					pass(seconds * time.Second)
					w.setOffline()
					pass(2 * minRound)
					w.answering(w.all...)
				})
			})
		}
	}
}

// awaitWaiting passes time until master 4 waits for its state, or no longer waits.
func (w *world) awaitWaiting(want bool, limit time.Duration) {
	w.t.Helper()
	for end := time.Now().Add(limit); w.master(4).waiting != want; pass(time.Second) {
		if time.Now().After(end) {
			w.t.Fatalf("waiting: %v after %v", !want, limit)
		}
	}
}

func TestTimeoutAdaptsToASlowLink(t *testing.T) {
	if testing.Short() {
		t.Skip("long simulation")
	}
	for _, latency := range []time.Duration{12 * time.Second, 45 * time.Second, 90 * time.Second} {
		t.Run(latency.String(), func(t *testing.T) {
			simulate(t, 1, 0, func(w *world) {
				pass(minRound) // a fast transfer
				w.locked(func() { w.latency[4] = latency })
				w.awaitWaiting(true, minRound)
				pass(latency)
				for end := time.Now().Add(17 * latency); len(w.unavailable()) > 0; pass(time.Second) {
					if time.Now().After(end) {
						w.t.Fatalf("unavailable: %v", w.unavailable())
					}
				}
				resets := w.master(4).resets
				w.awaitWaiting(true, (degradedSpacing+1)*minRound)
				if w.awaitWaiting(false, latency); w.master(4).resets != resets {
					w.t.Error("the next refresh timed out")
				}
			})
		})
	}
}

// r4 is silent for 320 s after its first request, and must not count as stopped.
//
//make:test-slow
func TestOutageDuringASlowTransferCostsOneState(t *testing.T) {
	skipIfShort(t)
	simulate(t, 1, 0, func(w *world) {
		w.locked(func() { w.latency[4] = 200 * time.Second })
		w.restartMaster(4)
		pass(9 * time.Minute)
		w.awaitWaiting(false, 200*time.Second)
		w.awaitWaiting(true, (degradedSpacing+1)*minRound)
		w.setOffline(w.all...)
		if pass(190 * time.Second); !slices.Equal(w.unavailable(), []int{4}) {
			w.t.Errorf("unavailable: %v; want only r4", w.unavailable())
		}
	})
}
