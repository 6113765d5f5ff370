package bridge

import (
	"io"
	"slices"
	"strings"
	"testing"
	"time"
)

// staysQuiet checks that there is no transfer and no warning for some rounds.
func (w *world) staysQuiet(rounds int) {
	w.t.Helper()
	before := w.master(1).transfers
	for range rounds {
		pass(minRound)
		for _, id := range w.all {
			if all := w.daemons[id].Troubles(); len(all) > 0 {
				w.t.Fatalf("r%d: %v", id, all)
			}
		}
	}
	if count := w.master(1).transfers - before; count != 0 {
		w.t.Errorf("%d transfers, want none", count)
	}
}

// partitionFirst cuts off machine 1 until its master has missed signature shares.
func (w *world) partitionFirst() {
	w.t.Helper()
	w.locked(func() { w.cut = 1 })
	w.answering(2, 3, 4)
	w.locked(func() { w.cut = 0 })
	if !w.master(1).mute {
		w.t.Fatal("the partition had no effect")
	}
}

//make:test-slow
func TestNoRefreshHasNoTransferAndNoWarning(t *testing.T) {
	skipIfShort(t)
	simulateNoRefresh(t, 1, 0, func(w *world) {
		w.staysQuiet(degradedSpacing + 5)
		w.answering(w.all...)
	})
}

func TestNoRefreshRecoversFromAPartition(t *testing.T) {
	simulateNoRefresh(t, 1, 0, func(w *world) {
		w.partitionFirst()
		pass(partitionPause + minRound)
		w.answering(w.all...)
		w.staysQuiet(1)
	})
}

//make:test-slow
func TestNoRefreshRecoversFromAPartitionWithOnlyAQuorum(t *testing.T) {
	skipIfShort(t)
	simulateNoRefresh(t, 1, 0, func(w *world) {
		w.partitionFirst()
		_ = w.daemons[4].Close()
		pass((degradedSpacing + 2) * minRound)
		w.answering(1, 2, 3)
	})
}

//make:test-slow
func TestNoRefreshRepeatsAnExpiredRequest(t *testing.T) {
	skipIfShort(t)
	simulateNoRefresh(t, 1, 0, func(w *world) {
		w.partitionFirst()
		d := w.daemons[1]
		d.dropsAsk.Store(true)
		for end := time.Now().Add(2 * minRound); d.dropsAsk.Load(); pass(tick) {
			if time.Now().After(end) {
				w.t.Fatal("no transfer was requested")
			}
		}
		pass(minRound + minTurn)
		w.answering(w.all...)
	})
}

//make:test-slow
func TestNoRefreshRetriesLostTransfers(t *testing.T) {
	skipIfShort(t)
	for name, cause := range map[string]func(*world){
		"master restarts": func(w *world) { w.restartMaster(1) },
		"daemon restarts": func(w *world) { w.restartDaemon(1, io.Discard) },
		"partition":       (*world).partitionFirst,
	} {
		t.Run(name, func(t *testing.T) {
			simulateNoRefresh(t, 1, 0, func(w *world) {
				w.setOffline(1)
				cause(w)
				pass(2 * minRound)
				if !slices.Equal(w.unavailable(), []int{1}) {
					w.t.Fatalf("unavailable: %v; want only r1", w.unavailable())
				}
				w.setOffline()
				pass(2 * minRound)
				w.answering(w.all...)
				w.staysQuiet(1)
			})
		})
	}
}

// Master 1 has its state, but the confirmations were lost. It must not count towards a system reset forever.
//
//make:test-slow
func TestNoRefreshEndsAnUnconfirmedNeed(t *testing.T) {
	skipIfShort(t)
	simulateNoRefresh(t, 1, 0, func(w *world) {
		for _, d := range w.daemons {
			d.mu.Lock()
			d.state.Members[1].Waiting = 7
			d.mu.Unlock()
		}
		pass(minRound + minTurn)
		w.restartMaster(2)
		w.restartMaster(3)
		w.answering(w.all...)
		w.staysQuiet(1)
	})
}

//make:test-slow
func TestNoRefreshNoticesAFrozenMaster(t *testing.T) {
	skipIfShort(t)
	simulateNoRefresh(t, 1, 0, func(w *world) {
		w.locked(func() { w.masters[4].stopped = make(chan struct{}) })
		pass(2*minTurn + hangTime)
		if !strings.Contains(w.warning(4, troubleState), "does not read") {
			w.t.Errorf("warnings: %v", w.daemons[4].Troubles())
		}
	})
}

// This is the manual's procedure after a failure of Spines.
//
//make:test-slow
func TestNoRefreshRecoversByRestarts(t *testing.T) {
	skipIfShort(t)
	simulateNoRefresh(t, 1, 0, func(w *world) {
		w.setOffline(w.all...)
		w.step(2, w.all...)
		w.setOffline()
		for _, id := range w.all {
			w.restartMaster(id)
			w.answering(id)
		}
		w.answering(w.all...)
	})
}
