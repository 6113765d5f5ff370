package bridge

import (
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/cmd/internal/classic"
	"github.com/primebft/prime/cmd/prime-classic/internal/ipc"
)

// orderReset orders the needs of r2 to r4, and returns the records that r1 has yet to deliver.
func (w *world) orderReset() (records []app.Record) {
	for id := 2; id <= 4; id++ {
		w.order(id, note{need, nonce(), w.daemons[1].resetCount()}.encode())
	}
	w.locked(func() { records = w.records[w.daemons[1].next.Load():] })
	return records
}

// A full window is ordered after each of two resets. Its last update arrives when r1 already knows of the reset.
// Masters apply only rising numbers, so their count also checks the order.
//
//make:test-slow
func TestRunningClientLosesNoUpdateInAReset(t *testing.T) {
	skipIfShort(t)
	simulateNoRefresh(t, 1, 0, func(w *world) {
		for range 2 {
			reset := w.orderReset()
			for range MaxInFlight - 1 {
				w.submit(1)
			}
			synctest.Wait()
			w.daemons[1].deliver(reset)
			w.submit(1)
			pass(3 * resetPause)
			w.settle()
			if text := w.disagreement(MaxInFlight, w.all...); text != "" {
				w.t.Fatal(text)
			}
		}
	})
}

func TestResetGraceEnds(t *testing.T) {
	simulate(t, 1, 0, func(w *world) {
		for want, age := range []time.Duration{startGrace + tick, startGrace - tick} {
			w.delivers(want, age.String()+" before the reset", func() {
				w.daemons[1].refusals.Store(600) // six seconds
				w.submit(1)
				pass(age)
				w.orderReset()
			})
		}
	})
}

// Daemons of different releases have different cutoffs, and must still deliver the same events.
//
//make:test-slow
func TestResetGraceIsLocal(t *testing.T) {
	skipIfShort(t)
	simulateVersion(t, 1, 0, 0, func(w *world) {
		d := w.daemons[2]
		d.mu.Lock()
		d.cutoff = time.Now().Add(time.Hour)
		d.mu.Unlock()
		for version := range classic.Secure + 1 {
			w.locked(func() { w.version = version })
			pass(minRound)
			w.orderReset()
			w.submit(1)
			pass(time.Second)
			w.step(2, w.all...)
			if d.snapshot().String() != w.daemons[1].snapshot().String() {
				w.t.Errorf("version %d: the checkpoints differ", version)
			}
		}
	})
}

// Spire's clients send each update through several daemons.
//
//make:test-slow
func TestCopyInFlightIsNeitherRepeatedNorReported(t *testing.T) {
	skipIfShort(t)
	simulate(t, 1, 0, func(w *world) {
		w.delivers(2, "two updates and a copy", func() {
			w.order(2, command(2), command(3))
			w.orderReset()
			w.inputs[1] <- command(2)
		})
		if text := w.warning(1, troubleClient); text != "" {
			w.t.Error(text)
		}
	})
}

//make:test-slow
func TestVersion0EndsALockout(t *testing.T) {
	skipIfShort(t)
	simulate(t, 1, 0, func(w *world) {
		for _, id := range w.all {
			w.inputs[id] <- signed(ipc.Event{Sender: client, Incarnation: 1 << 31, Seq: 1})
		}
		pass(time.Second)
		for _, id := range w.all {
			w.restartDaemon(id, io.Discard)
		}
		pass(minRound)
		w.delivers(0, "with the corrected clock", func() { w.submit(1) })
		if text := w.warning(1, troubleClient); !strings.Contains(text, "restart the daemons and masters") {
			w.t.Errorf("the remedy is incomplete: %q", text)
		}
		for i, version := range []int{0, classic.Secure} {
			w.locked(func() { w.version = version })
			pass(minRound)
			w.step(uint32(i+1), w.all...)
		}
	})
}
