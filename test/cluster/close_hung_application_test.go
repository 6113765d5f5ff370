package cluster

import (
	"io"
	"sync/atomic"
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/primetest"
)

// hangingApp has no state. Once hangs is set, Deliver blocks until it is interrupted.
type hangingApp struct {
	hangs       atomic.Bool
	interrupted chan struct{}
}

func (a *hangingApp) Deliver(batch []app.Record) [][]byte {
	if a.hangs.Load() {
		<-a.interrupted
	}
	return make([][]byte, len(batch))
}

func (a *hangingApp) Snapshot() (app.Snapshot, error) { return app.Bytes(nil), nil }
func (a *hangingApp) Restore(io.Reader) error         { return nil }
func (a *hangingApp) Interrupt()                      { close(a.interrupted) }

// TestCloseNowWithAHungApplicationAfterAnEpochEnds: CloseNow interrupts an epoch change that waits for the application.
//
//make:test-long
func TestCloseNowWithAHungApplicationAfterAnEpochEnds(t *testing.T) {
	skipIfShort(t)
	vtime.Test(t, testCloseNowWithAHungApplicationAfterAnEpochEnds)
}

func testCloseNowWithAHungApplicationAfterAnEpochEnds(t *testing.T) {
	c := primetest.New(t, func(int, string) (*hangingApp, error) {
		return &hangingApp{interrupted: make(chan struct{})}, nil
	}, primetest.WithSize(1, 1))
	for _, hangs := range []bool{false, true} {
		c.WaitConverged()
		c.App(4).hangs.Store(hangs)
		if _, err := c.Client().Submit(t.Context(), []byte("update")); err != nil {
			t.Fatal(err)
		}
	}
	c.LoseDisk(5)
	c.Restart(5) // its key rotation ends the epoch
	r := c.Replica(4)
	c.Wait("r4 to enter the next epoch", func() bool { return r.Status().Epoch == 2 })
	if err := r.CloseNow(); err != nil || r.Status().State != "closed" {
		t.Errorf("CloseNow returns %v, in state %q", err, r.Status().State)
	}
	c.Kill(4) // tells the cluster that the stop was expected
}
