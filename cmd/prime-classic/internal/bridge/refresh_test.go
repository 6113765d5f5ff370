package bridge

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"
)

// warning returns the text of a daemon's health warning, or "".
func (w *world) warning(id int, name string) string {
	for _, t := range w.daemons[id].Troubles() {
		if t.Name == name {
			return t.Text
		}
	}
	return ""
}

// answering checks that the masters have applied every update, answer clients, and are reported as ready.
func (w *world) answering(ids ...int) {
	w.t.Helper()
	w.step(w.seq+1, ids...)
	for _, id := range ids {
		if text := w.warning(id, troubleState); text != "" || w.master(id).mute {
			w.t.Fatalf("master %d: mute: %v, warning: %q", id, w.master(id).mute, text)
		}
	}
}

func (w *world) unavailable() (ids []int) {
	return slices.DeleteFunc(slices.Clone(w.all), func(id int) bool { return w.warning(id, troubleState) == "" })
}

//make:test-slow
func TestMastersNetworkFailsInTurn(t *testing.T) {
	skipIfShort(t)
	simulate(t, 1, 1, func(w *world) {
		for _, id := range w.all {
			w.setOffline(id)
			w.submit(w.all...)
			pass(7 * time.Second)
			w.setOffline()
			pass(minRound)
			w.answering(w.all...)
		}
	})
}

//make:test-slow
func TestStateSurvivesAnOutageOfTheMastersNetwork(t *testing.T) {
	skipIfShort(t)
	for k := range 2 {
		t.Run(fmt.Sprint("k=", k), func(t *testing.T) {
			simulate(t, 1, k, func(w *world) {
				w.setOffline(w.all...)
				w.submit(w.all...)
				if pass(8 * time.Minute); len(w.unavailable()) != 1+k {
					w.t.Errorf("unavailable: %v; want f+k", w.unavailable())
				}
				w.setOffline()
				pass(2 * minRound)
				w.answering(w.all...)
			})
		})
	}
}

// r6 confirms every probe, and claims that it has no state.
//
//make:test-slow
func TestFaultyReplicaCannotTurnAnOutageIntoAReset(t *testing.T) {
	skipIfShort(t)
	simulate(t, 1, 1, func(w *world) {
		_ = w.daemons[6].Close()
		w.setOffline(w.all...)
		seen := int(w.order(6))
		for end := time.Now().Add(8 * time.Minute); time.Now().Before(end); pass(tick) {
			w.locked(func() {
				for ; seen < len(w.records); seen++ {
					r := w.records[seen]
					if n, _ := parseNote(r.Payload); r.Origin != 6 && n.Kind == need {
						w.t.Fatalf("r%d counts towards a system reset", r.Origin)
					} else if r.Origin != 6 && n.Kind == probe {
						w.appendOrdinal(6, note{confirm, n.Nonce, uint64(r.Origin)}.encode(), note{need, nonce(), 1}.encode())
					}
				}
			})
		}
		w.setOffline()
		pass(minRound)
		w.answering(1, 2, 3, 4, 5)
	})
}

//make:test-slow
func TestRefreshWithOnlyAQuorum(t *testing.T) {
	skipIfShort(t)
	for _, size := range [][2]int{{1, 0}, {1, 1}, {2, 0}} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			simulate(t, size[0], size[1], func(w *world) {
				for _, id := range w.all[w.g.Quorum():] {
					_ = w.daemons[id].Close()
				}
				w.locked(func() { w.masters[1].mute, w.masters[2].mute = true, true })
				pass(9 * time.Minute)
				w.answering(w.all[:w.g.Quorum()]...)
			})
		})
	}
}

// TestRefreshKeepsTheState: wrong clocks give all replicas their turn at once, while every transfer is lost.
func TestRefreshKeepsTheState(t *testing.T) {
	simulate(t, 1, 1, func(w *world) {
		w.setOffline(w.all...)
		for _, d := range w.daemons {
			d.mu.Lock()
			d.refresh = refresh{needed: w.g.Quorum(), deadline: time.Now().Add(refreshTime)}
			d.requestNow(probe)
			d.mu.Unlock()
		}
		if pass(3 * time.Second); len(w.unavailable()) != 2 {
			w.t.Errorf("unavailable: %v; want f+k", w.unavailable())
		}
		w.setOffline()
		pass(minRound)
		w.answering(w.all...)
	})
}

//make:test-slow
func TestRefreshDisturbsNothing(t *testing.T) {
	skipIfShort(t)
	simulate(t, 1, 0, func(w *world) {
		before := w.master(1)
		for end := time.Now().Add(minRound); time.Now().Before(end); pass(73*time.Millisecond + 1) {
			if w.submit(2); len(w.unavailable()) > 0 {
				w.t.Fatalf("unavailable: %v", w.unavailable())
			}
		}
		pass(time.Second)
		if m := w.master(1); m.resets != before.resets || m.updates-before.updates != int(w.seq-1) ||
			m.transfers-before.transfers < 4 {
			w.t.Errorf("after %d updates: %+v; before: %+v", w.seq-1, m, before)
		}
	})
}

func TestMasterStartsBeforeItsNetwork(t *testing.T) {
	simulate(t, 1, 0, func(w *world) {
		w.setOffline(4)
		w.restartMaster(4)
		w.restartDaemon(4, io.Discard)
		for range 300 {
			if !slices.Equal(w.unavailable(), []int{4}) {
				w.t.Fatalf("unavailable: %v", w.unavailable())
			}
			pass(2 * tick)
		}
		w.setOffline()
		pass(transferTime + 2*resetPause)
		w.answering(w.all...)
	})
}

//make:test-slow
func TestMasterBuffersNothingDuringATransfer(t *testing.T) {
	skipIfShort(t)
	simulate(t, 1, 0, func(w *world) {
		stopped := make(chan struct{})
		w.locked(func() { w.masters[2].stopped, w.masters[3].stopped = stopped, stopped })
		w.restartMaster(4)
		for range 30 {
			w.submit(1)
			pass(tick / 2)
		}
		if m := w.master(4); !m.waiting || len(m.buffered) > 0 {
			w.t.Errorf("waiting: %v, with %d events", m.waiting, len(m.buffered))
		}
		close(stopped)
		w.answering(w.all...)
	})
}

//make:test-slow
func TestLostTransfersCountTowardsAReset(t *testing.T) {
	skipIfShort(t)
	simulate(t, 1, 0, func(w *world) {
		w.setOffline(w.all...)
		for id := 1; id <= 3; id++ {
			w.restartMaster(id)
			pass(3 * time.Second)
		}
		w.setOffline()
		pass(2 * minRound)
		w.step(1, w.all...)
	})
}

// hideActivity restarts the masters on file systems without access times.
func (w *world) hideActivity() {
	w.locked(func() { w.noatime = true })
	for _, id := range w.all {
		w.restartMaster(id)
		pass(5 * time.Second)
	}
}

//make:test-slow
func TestUnobservedMasterRecovers(t *testing.T) {
	skipIfShort(t)
	simulate(t, 1, 0, func(w *world) {
		w.hideActivity()
		w.setOffline(4)
		w.restartMaster(4)
		pass(5 * time.Second)
		if w.setOffline(); !w.master(4).waiting || !strings.Contains(w.warning(4, troubleAtime), "restart the master") {
			w.t.Fatalf("waiting: %v; warnings: %v", w.master(4).waiting, w.daemons[4].Troubles())
		}
		w.restartMaster(4)
		w.answering(w.all...)

		w.locked(func() { w.cut = 4 })
		w.answering(1, 2, 3)
		w.locked(func() { w.cut = 0 })
		pass(4*partitionPause + minRound)
		w.answering(w.all...)
		if pass(2 * minRound); w.master(4).resets != 2 {
			w.t.Errorf("%d resets, want one for the start and one for the partition", w.master(4).resets)
		}
	})
}

//make:test-slow
func TestUnobservedMastersKeepTheStateInAnOutage(t *testing.T) {
	skipIfShort(t)
	simulate(t, 1, 0, func(w *world) {
		w.hideActivity()
		w.setOffline(w.all...)
		pass(19 * time.Minute)
		w.setOffline()
		w.answering(w.all...)
	})
}

//make:test-slow
func TestSlowTransfer(t *testing.T) {
	skipIfShort(t)
	simulate(t, 1, 0, func(w *world) {
		w.locked(func() { w.latency[4] = 12 * time.Second })
		w.restartMaster(4)
		pass(minRound)
		w.answering(w.all...)
		w.locked(func() { w.masters[4].mute = true })
		waited := 0
		for range 400 { // one degraded refresh
			if pass(time.Second); w.master(4).waiting {
				waited++
			}
		}
		if m := w.master(4); m.mute || m.resets != 2 || waited != 12 {
			w.t.Errorf("mute: %v; waited %d s, with %d resets; want 12 s and 2", m.mute, waited, m.resets)
		}
	})
}

// overdue checks that master 1 is ready, and has a warning with the given text until a repair.
func (w *world) overdue(text string, repair func()) {
	w.t.Helper()
	if all := w.daemons[1].Troubles(); len(all) != 1 || !strings.Contains(w.warning(1, troubleRefresh), text) {
		w.t.Errorf("warnings: %v; want one with %q", all, text)
	}
	repair()
	if pass(2 * minRound); len(w.daemons[1].Troubles()) > 0 {
		w.t.Errorf("after the repair: %v", w.daemons[1].Troubles())
	}
}

// r4 makes a request before each turn. With hide, it orders a meaningless confirmation before the probe expires.
//
//make:test-slow
func TestBlockedRefreshIsReported(t *testing.T) {
	skipIfShort(t)
	for _, hide := range []bool{false, true} {
		t.Run(fmt.Sprint("hide=", hide), func(t *testing.T) {
			simulate(t, 1, 0, func(w *world) {
				pass(minRound - time.Duration(time.Now().UnixNano())%minRound - time.Second)
				_ = w.daemons[4].Close()
				for turn := range 64 {
					if turn%4 != 3 {
						w.order(4, note{probe, nonce(), 1}.encode())
					}
					if pass(2500 * time.Millisecond); hide {
						w.order(4, note{confirm, nonce(), 0}.encode())
					}
					pass(5 * time.Second)
				}
				w.overdue("r4", func() { w.restartDaemon(4, io.Discard) })
			})
		})
	}
}

//make:test-slow
func TestBacklogIsReported(t *testing.T) {
	skipIfShort(t)
	simulate(t, 1, 0, func(w *world) {
		for _, id := range w.all {
			w.locked(func() { w.masters[id].delay = 20 * time.Millisecond })
		}
		for range 500 {
			w.order(1, make([][]byte, max(0, 700-len(w.daemons[1].out.queue)))...)
			pass(time.Second)
		}
		w.overdue("reduce the load", func() {})
	})
}

//make:test-slow
func TestIdleMastersHaveNoWarnings(t *testing.T) {
	skipIfShort(t)
	for _, running := range []int{4, 3} {
		t.Run(fmt.Sprint(running), func(t *testing.T) {
			simulate(t, 1, 0, func(w *world) {
				for _, id := range w.all[running:] {
					_ = w.daemons[id].Close()
				}
				for range 800 {
					pass(time.Second)
					for _, id := range w.all[:running] {
						if all := w.daemons[id].Troubles(); len(all) > 0 {
							w.t.Fatalf("r%d: %v", id, all)
						}
					}
				}
			})
		})
	}
}

//make:test-slow
func TestOtherApplicationsAreNotRefreshed(t *testing.T) {
	skipIfShort(t)
	simulate(t, 1, 0, func(w *world) {
		w.locked(func() { w.others = true })
		for _, id := range w.all {
			w.restartMaster(id)
			pass(3 * time.Second)
		}
		before := w.order(1)
		if pass(25 * time.Minute); w.order(1) != before || len(w.daemons[1].Troubles()) > 0 {
			w.t.Errorf("%d records in an idle cluster; warnings: %v", w.order(1)-before, w.daemons[1].Troubles())
		}
	})
}

func TestDeadAndFrozenApplicationsAreUnavailable(t *testing.T) {
	simulate(t, 1, 1, func(w *world) {
		stopped := make(chan struct{})
		w.locked(func() { w.masters[5], w.masters[6].stopped = nil, stopped })
		if pass(3 * tick); !strings.Contains(w.warning(5, troubleState), "no application") {
			w.t.Errorf("dead: %v", w.daemons[5].Troubles())
		}
		if pass(2*minTurn + hangTime); !strings.Contains(w.warning(6, troubleState), "does not read") {
			w.t.Errorf("frozen: %v", w.daemons[6].Troubles())
		}
		close(stopped)
		w.restartMaster(5)
		w.answering(w.all...)
	})
}

//make:test-slow
func TestStateSurvivesAnOutageAndCrashes(t *testing.T) {
	skipIfShort(t)
	for _, size := range [][2]int{{1, 0}, {1, 1}, {2, 0}} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			simulate(t, size[0], size[1], func(w *world) {
				w.setOffline(w.all...)
				pass(5 * time.Minute)
				ready := slices.DeleteFunc(slices.Clone(w.all), func(id int) bool { return w.warning(id, troubleState) != "" })
				for _, id := range ready[:size[0]+size[1]] {
					w.restartMaster(id)
				}
				w.setOffline()
				pass(minRound)
				w.answering(w.all...)
			})
		})
	}
}

// The slow masters stay 14 s behind. If r3 is not slow, it confirms at once but sends no state.
//
//make:test-slow
func TestRestartUnderBacklog(t *testing.T) {
	skipIfShort(t)
	for _, slow := range [][]int{{1, 2, 3}, {1}} {
		t.Run(fmt.Sprint(slow), func(t *testing.T) {
			simulate(t, 1, 0, func(w *world) {
				for _, id := range slow {
					w.locked(func() { w.masters[id].delay = 20 * time.Millisecond })
				}
				for second := range 70 {
					w.order(1, make([][]byte, max(0, 700-len(w.daemons[1].out.queue)))...)
					if second == 30 {
						if !slices.Contains(slow, 3) {
							w.setOffline(3)
						}
						w.restartMaster(4)
					}
					pass(time.Second)
				}
				if m := w.master(4); m.applied != 1 || m.resets != 2 {
					w.t.Errorf("%d updates after %d resets, want 1 after 2", m.applied, m.resets)
				}
			})
		})
	}
}

//make:test-slow
func TestRefreshResumesWhenTheWaitingPeerStops(t *testing.T) {
	skipIfShort(t)
	simulate(t, 1, 0, func(w *world) {
		w.setOffline(4)
		w.restartMaster(4)
		w.locked(func() { w.masters[1].mute, w.masters[2].mute, w.masters[3].mute = true, true, true })
		pass((degradedSpacing + 1) * minRound)
		_ = w.daemons[4].Close()
		pass(2*backoff(maxDoublings) + minRound)
		w.answering(1, 2, 3)
	})
}
