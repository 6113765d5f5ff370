package delivery

import (
	"fmt"
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/recovery"
)

// TestRestoreOfAReplayIsRestoring checks that a slow Restore is not taken for a blocked call while the application is
// still behind, as it is during a replay.
func TestRestoreOfAReplayIsRestoring(t *testing.T) {
	a, seen := &hooked{}, map[string]bool{}
	s := newStepper(a, func(o *Options) { o.Checkpoints = spooled{o.Checkpoints} })
	note := func() { b := s.Standing(); seen[b.Call] = b.Restoring }
	a.delivers, a.restored = func([]app.Record) { note() }, func(uint64) { note() }
	s.Steer(recovery.Transfers{CoreNeeds: target(6),
		Spool: recovery.Spool{Phase: recovery.SpoolRunning, Base: target(5), Stored: true}})
	if s.settle(); fmt.Sprint(seen) != "map[Deliver:false Restore:true]" || a.last != 6 {
		t.Errorf("Restoring during each call: %v; the application is at ordinal %d", seen, a.last)
	}
}

// spooled is Checkpoints with an endless spool that follows ordinal 5.
type spooled struct{ Checkpoints }

func (spooled) SpoolBase() (*Checkpoint, error)            { return gaugeAt(5), nil }
func (spooled) Spooled(after uint64) ([]app.Record, error) { return oneRecord(after + 1), nil }

// A replica accepts updates until it knows whether the first checkpoint of its epoch gives the application a state.
func TestUpdatesBeforeTheFirstCheckpoint(t *testing.T) {
	t.Parallel()
	s := newStepper(&savedGauge{}, nil)
	s.execute(1, 1)
	s.settle()
	s.nextEpoch()
	s.Judge((*recovery.Trust).Condemn)
	s.settle()
	if b := s.Standing(); b.State != Following || !b.Restoring || s.Plan().Readable {
		t.Errorf("before the first ordinal: %+v", b)
	}
	s.execute(2, 2)
	if s.settle(); s.Standing().State != Waiting {
		t.Errorf("after the first ordinal: %+v", s.Standing())
	}
}
