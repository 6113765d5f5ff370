package delivery

import (
	"errors"
	"io"
	"io/fs"
	"testing"

	"github.com/primebft/prime/internal/core/effect"
)

type noCheckpoints struct{ Checkpoints }

func (noCheckpoints) After(uint64) (*Checkpoint, error) { return nil, fs.ErrNotExist }

// TestReplayDoesNotWaitForAMissingHistory checks that the replay can end, and that the error is reported then.
func TestReplayDoesNotWaitForAMissingHistory(t *testing.T) {
	t.Parallel()
	s := newStepper(&gauge{}, func(o *Options) {
		o.Later, o.Running, o.Checkpoints = true, 2, noCheckpoints{}
	})
	s.replaying = true
	s.executed = append(s.executed, effect.Delivery{Ordinal: 3, Jump: &effect.State{Ordinal: 3}})
	if s.settle(); s.o.Records.Waiting() != 0 {
		t.Errorf("the replay waits for %d bytes of records that cannot arrive", s.o.Records.Waiting())
	}
	s.replaying = false
	if s.settle(); !errors.Is(s.broke, fs.ErrNotExist) {
		t.Errorf("reported %v, want the missing checkpoint", s.broke)
	}
}

// TestInstallOutlastsItsEpoch checks that a checkpoint counts as in use until the next epoch's deliverer has read it.
func TestInstallOutlastsItsEpoch(t *testing.T) {
	t.Parallel()
	g, state, stop := &savedGauge{}, &effect.State{Ordinal: 3}, make(chan struct{})
	close(stop)
	s := newStepper(g, nil)
	s.made[3] = &Checkpoint{Due: &Due{State: state, Records: 1}, Open: func() (io.ReadCloser, error) {
		if s.o.Records.AwaitInstalled(stop) {
			t.Error("the checkpoint counts as installed while it is read")
		}
		return opener([]byte("3"))()
	}}
	s.executed = append(s.executed, effect.Delivery{Ordinal: 3, Jump: state})
	s.RecordStep()
	s.End()
	if s.Deliverer = New(s.adapter, s.o); s.o.Records.AwaitInstalled(stop) {
		t.Error("the checkpoint counts as installed before it is read")
	}
	if s.settle(); !s.o.Records.AwaitInstalled(stop) || g.last != 3 {
		t.Errorf("the checkpoint is still in use, and the application is at %d", g.last)
	}
}
