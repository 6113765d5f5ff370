package bridge

import (
	"io"
	"testing"
	"time"
)

func (w *world) mastersWithThePlant() (ids []int) {
	for _, id := range w.all {
		if m := w.master(id); m.applied == w.seq && !m.waiting {
			ids = append(ids, id)
		}
	}
	return ids
}

// Nothing is submitted during the outage, so no master has missed anything.
//
//make:test-slow
func TestIdleOutageOfSpinesCostsNoState(t *testing.T) {
	skipIfShort(t)
	simulateNoRefresh(t, 1, 1, func(w *world) {
		w.setOffline(w.all...)
		pass(30 * time.Second)
		if len(w.mastersWithThePlant()) != len(w.all) {
			w.t.Errorf("only masters %v have the state", w.mastersWithThePlant())
		}
	})
}

// Machine 4 is off for maintenance. Spines fails for two minutes, and one master restarts before it returns. Two
// masters have run throughout, which is enough for a transfer.
//
//make:test-slow
func TestTwoRunningMastersKeepThePlantState(t *testing.T) {
	skipIfShort(t)
	simulateNoRefresh(t, 1, 0, func(w *world) {
		_ = w.daemons[4].Close()
		w.restartMaster(4)
		w.setOffline(w.all...)
		pass(2 * time.Minute)
		w.restartMaster(w.mastersWithThePlant()[0])
		w.setOffline()
		w.restartDaemon(4, io.Discard)
		pass(10 * time.Minute)
		if len(w.mastersWithThePlant()) != len(w.all) {
			w.t.Errorf("only masters %v have the state", w.mastersWithThePlant())
		}
	})
}
