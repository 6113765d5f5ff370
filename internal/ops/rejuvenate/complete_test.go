package rejuvenate

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// In these tests, r3 has the first turn, and the timeout is that of world.run.
const timeout = 15 * time.Minute

var daily = Plan{Every: 24 * time.Hour}

// cutOff makes replicas unreachable during the first turn.
func (w *world) cutOff(ids ...int) {
	w.in(time.Second, func() {
		for _, id := range ids {
			w.said[id-1].Err, w.stuck[id] = errAway, true
		}
	})
}

func (w *world) reconnect(id int) {
	w.said[id-1].Err, w.stuck[id] = nil, false
	w.begins(w.cluster.Epoch)
}

// wantTurns checks which replicas were cleaned, and which were reported back.
func (w *world) wantTurns(cleaned, returned []int) {
	w.t.Helper()
	var reported []int
	for _, e := range w.events {
		if e.Event == EventReturned {
			reported = append(reported, e.Replica)
		}
	}
	if !slices.Equal(w.order, cleaned) || !slices.Equal(reported, returned) {
		w.t.Fatalf("cleaned %v and reported %v, want %v and %v", w.order, reported, cleaned, returned)
	}
}

// runFor runs a schedule that must not exit by itself.
func (w *world) runFor(p Plan, long time.Duration) {
	w.t.Helper()
	if err := w.run(p, long); err != context.DeadlineExceeded {
		w.t.Fatalf("turns %v: %v", w.order, err)
	}
}

func (w *world) wantExit(p Plan, texts ...string) {
	w.t.Helper()
	err := w.run(p, 12*time.Hour)
	for _, text := range texts {
		if !strings.Contains(fmt.Sprint(err), text) {
			w.t.Fatalf("want %q in the error, after the turns %v: %v", text, w.order, err)
		}
	}
}

func TestReplicaThatStaysBehindIsCleaned(t *testing.T) {
	t.Parallel()
	for name, lag := range map[string]func(*world){
		"unreachable":  func(w *world) { w.cutOff(2) },
		"an old epoch": func(w *world) { w.stuck[2] = true },
		"a false later epoch": func(w *world) {
			w.in(time.Second, func() { w.stuck[2], w.said[1].Epoch = true, 1<<32-1 })
		},
		"another configuration": func(w *world) {
			w.in(time.Second, func() { w.stuck[2], w.said[1].Epoch, w.said[1].Err = true, 2, errAway })
			w.in(time.Minute, func() { w.said[1].Err = nil })
		},
	} {
		for _, k := range []int{0, 1} {
			t.Run(fmt.Sprint(name, " k=", k), func(t *testing.T) {
				inWorld(t, 1, k, func(w *world) {
					lag(w)
					w.in(timeout, func() {
						w.wantTurns([]int{3}, nil)
						w.said[1].Leader = 0 // it may lead the epoch that it has missed
					})
					w.runFor(daily, timeout+time.Minute)
					w.wantTurns([]int{3, 2}, []int{3, 2})
				})
			})
		}
	}
}

// r5 enters the epoch and fails, before r6 enters it. Neither trusts the retired key.
func TestLateReplicasNeedNoExtraTurn(t *testing.T) {
	inWorld(t, 1, 1, func(w *world) {
		w.cutOff(6)
		w.in(time.Minute, func() { w.said[4].Err = errAway })
		w.in(timeout, func() { w.wantTurns([]int{3}, nil); w.reconnect(6) })
		w.runFor(daily, time.Hour)
		w.wantTurns([]int{3}, []int{3})
	})
}

func TestTwoSickReplicas(t *testing.T) {
	t.Parallel()
	t.Run("before the turn", func(t *testing.T) {
		inWorld(t, 1, 2, func(w *world) {
			w.runFor(daily, daily.Every+time.Hour)
			w.wantTurns([]int{3, 4}, []int{3, 4})
			w.said[2].Err, w.said[3].Err = errAway, errAway
			w.runFor(daily, daily.Every)
			w.wantTurns([]int{3, 4, 3, 4, 7}, []int{3, 4, 3, 4, 7})
		})
	})
	t.Run("during the turn", func(t *testing.T) {
		inWorld(t, 1, 2, func(w *world) {
			w.cutOff(5, 6)
			w.runFor(daily, timeout+time.Minute) // they share one timeout
			w.wantTurns([]int{3, 5, 6}, []int{3, 5, 6})
		})
	})
	t.Run("more than k", func(t *testing.T) {
		inWorld(t, 1, 1, func(w *world) {
			w.cutOff(5, 6)
			w.wantExit(daily, "turn of r3", "no replica can be taken offline", "stop r5 and r6 now")
			w.wantTurns([]int{3}, nil)
		})
	})
}

func TestProvenFaultyReplicaIsNotAwaited(t *testing.T) {
	inWorld(t, 1, 1, func(w *world) {
		w.cutOff(5)
		w.in(time.Second, func() { w.said[0].Faulty, w.said[1].Faulty = []int{5}, []int{5} })
		w.in(w.away+2*time.Second, func() { w.said[0].Faulty, w.said[1].Faulty = nil, nil })
		w.runFor(daily, time.Minute)
		w.wantTurns([]int{3, 5}, []int{3, 5})
	})
}

func TestFailedExtraTurnNamesTheReplica(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		repair            func(*world)
		cleaned, returned []int // after the restart
	}{
		"repaired": {func(*world) {}, []int{3, 5, 5}, []int{3, 5}},
		"reconnected": {func(w *world) { // the failed script runs again when r5 may rotate its key
			w.reconnect(5)
			rotatesItself(w, 5)
		}, []int{3, 5}, []int{3}},
		"replaced": {func(w *world) {
			w.cluster.Replicas[4].Identity, w.away = w.key(), time.Hour
			w.reconnect(5)
		}, []int{3, 5, 4}, []int{3}},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, 1, 1, func(w *world) {
				w.cutOff(5)
				w.fails[5] = errors.New("exit status 255")
				w.wantExit(daily, "turn of r3", "missed epoch 2", "exit status 255", "stop r5 now")
				w.wantTurns([]int{3, 5}, nil)
				clear(w.fails)
				test.repair(w)
				w.runFor(daily, time.Minute)
				w.wantTurns(test.cleaned, test.returned)
			})
		})
	}
}

// The intruder cuts off another replica during each cleaning.
func TestOneExtraTurnForEachRegularTurn(t *testing.T) {
	inWorld(t, 1, 1, func(w *world) {
		var cut func()
		cut = func() {
			if n := len(w.order); n > 0 && w.said[w.order[n-1]-1].Err != nil {
				w.stuck[6-n%2] = true
			}
			w.in(time.Second, cut)
		}
		cut()
		w.wantExit(daily, "r5 is unhealthy again", "stop r5 now")
		w.wantTurns([]int{3, 5, 6}, []int{3, 5})
	})
}

// The schedule is stopped in each state. It neither forgets the replica that is behind, nor waits for Every.
func TestRestartKeepsIncompleteTurn(t *testing.T) {
	t.Parallel()
	for _, first := range []time.Duration{2 * time.Second, time.Minute, timeout + 7*time.Second} {
		t.Run(first.String(), func(t *testing.T) {
			inWorld(t, 1, 1, func(w *world) {
				w.cutOff(5)
				w.runFor(daily, first)
				w.runFor(daily, timeout+time.Minute)
				w.wantTurns([]int{3, 5}, []int{3, 5})
			})
		})
	}
}

func TestUnreachableClusterCompletesNoTurn(t *testing.T) {
	inWorld(t, 1, 1, func(w *world) {
		w.cutOff(5)
		w.in(time.Minute, func() { w.blind = errAway })
		w.wantExit(daily, "turn of r3", errAway.Error(), "stop r5 now")
		w.wantExit(daily, "turn of r3", "stop any replica in an earlier epoch now")
		w.wantTurns([]int{3}, nil)
	})
}

func TestCycleWaitsForItsLastTurn(t *testing.T) {
	inWorld(t, 1, 0, func(w *world) {
		w.in(3*w.away+time.Second, func() { w.stuck[3] = true })
		w.runFor(Plan{Once: true}, time.Minute)
		w.wantTurns([]int{3, 4, 1, 2}, []int{3, 4, 1})
		if err := w.run(Plan{Once: true}, time.Hour); err != nil {
			w.t.Fatal(err)
		}
		w.wantTurns([]int{3, 4, 1, 2, 3}, []int{3, 4, 1, 2, 3})
	})
}

// The scheduler first sees epoch 2, in which r3 has an intruder's key. The intruder keeps r5 there, and shows the
// scheduler the other replicas only in the epoch of the cleaned machine's key.
func TestEpochOfIntrudersKeyDoesNotCount(t *testing.T) {
	inWorld(t, 1, 1, func(w *world) {
		w.cutOff(6)
		w.in(time.Minute, func() {
			w.stuck[5] = true
			rotatesItself(w, 3)
			w.reconnect(6)
		})
		w.runFor(daily, timeout+time.Minute)
		w.wantTurns([]int{3, 5}, []int{3, 5})
	})
}

// Release 1.7.0 was stopped after the script, and wrote no list of incomplete turns.
func TestTurnOfEarlierReleaseIsCompleted(t *testing.T) {
	inWorld(t, 1, 1, func(w *world) {
		r, now := w.cluster.Replicas[2], time.Now().Format(time.RFC3339)
		text := fmt.Appendf(nil, `{"cluster": "%x", "last": %q, "cleaned": {}, "under": {"replica": "r3", `+
			`"permanent": "%x", "session": "%x", "since": %[2]q, "ended": true}}`, w.cluster.ID, now, r.Permanent(),
			[]byte(r.PublicKey))
		path := filepath.Join(w.dir, Folder, memoryFile)
		if err := errors.Join(os.Mkdir(filepath.Dir(path), 0o700), os.WriteFile(path, text, 0o600)); err != nil {
			w.t.Fatal(err)
		}
		w.stuck[5] = true
		rotatesItself(w, 3)
		w.runFor(daily, time.Hour)
		w.wantTurns([]int{5}, []int{3, 5})
	})
}

// A query takes seconds if a replica drops packets. That must not turn its extra turn into an exit.
func TestRestartWithSlowQueries(t *testing.T) {
	t.Parallel()
	for name, delay := range map[string]func(*world){
		"slow queries": func(w *world) { w.latency = 4500 * time.Millisecond },
		"the first queries fail": func(w *world) {
			w.blind = errAway
			w.in(time.Minute, func() { w.blind = nil })
		},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, 1, 1, func(w *world) {
				w.cutOff(5)
				w.runFor(daily, time.Minute)
				delay(w)
				w.runFor(daily, time.Hour)
				w.wantTurns([]int{3, 5}, []int{3, 5})
			})
		})
	}
}

// Operators replace r5, which has missed the turn's epoch, and r6 misses that change. With r3's retired key and one
// more intrusion, an intruder could mislead the old r5, which still counts for r6.
func TestReplacedReplicaCompletesNoTurn(t *testing.T) {
	inWorld(t, 1, 1, func(w *world) {
		w.cutOff(5)
		w.in(time.Minute, func() {
			w.stuck[6], w.cluster.Replicas[4].Identity = true, w.key()
			rotatesItself(w, 5)
			w.reconnect(5)
		})
		w.in(timeout, func() { w.wantTurns([]int{3}, nil) })
		w.runFor(daily, timeout+time.Minute)
		w.wantTurns([]int{3, 6}, []int{3, 6})
	})
}

// The operator compares the error's epoch with the replica's, so it must not be the one in which the intruder keeps r5.
func TestErrorNamesTheNewestEpoch(t *testing.T) {
	inWorld(t, 1, 1, func(w *world) {
		w.cutOff(6)
		w.in(time.Minute, func() {
			w.stuck[5] = true
			rotatesItself(w, 3)
			w.reconnect(6)
		})
		w.in(2*time.Minute, func() { w.blind = errAway })
		w.wantExit(daily, "r5 may have missed epoch 3", "unless prime status on its machine shows epoch 3")
		w.wantExit(daily, "missed epoch 3")
	})
}

// r7 enters the epoch of r5's extra turn, but misses a later key of r3. Only the turn of r3 waits for it.
func TestErrorNamesReplicasOfAllTurns(t *testing.T) {
	inWorld(t, 1, 2, func(w *world) {
		w.cutOff(5, 6)
		w.fails[6] = errors.New("exit status 255")
		w.wantExit(daily, "stop r6 now")
		w.in(time.Minute, func() { w.stuck[7] = true; rotatesItself(w, 3) })
		w.in(2*time.Minute, func() { w.blind = errAway })
		clear(w.fails)
		w.away = time.Hour
		w.wantExit(daily, "stop r6 and r7 now")
	})
}
