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
		o.Later, o.Running, o.Checkpoints = true, 2, noCheckpoints{o.Checkpoints}
	})
	s.replaying = true
	s.executed = append(s.executed, effect.Delivery{Ordinal: 3, Jump: &effect.State{Ordinal: 3}})
	if s.settle(); s.records.Waiting() != 0 {
		t.Errorf("the replay waits for %d bytes of records that cannot arrive", s.records.Waiting())
	}
	s.replaying = false
	if s.settle(); !errors.Is(s.broke, fs.ErrNotExist) {
		t.Errorf("reported %v, want the missing checkpoint", s.broke)
	}
}

// leaseCount is a Lease that counts its holders.
type leaseCount int

func (n *leaseCount) Retain()  { *n++ }
func (n *leaseCount) Release() { *n-- }

// TestInstallOutlastsItsEpoch checks that a checkpoint stays leased until the application has read it, although one
// epoch ends before that and another meanwhile.
func TestInstallOutlastsItsEpoch(t *testing.T) {
	t.Parallel()
	g, c, leases, reads := &savedGauge{}, gaugeAt(3), leaseCount(1), 0
	s := newStepper(g, nil)
	s.made[3], c.Lease = c, &leases
	c.Open = func() (io.ReadCloser, error) {
		reads++
		if reads == 1 {
			s.nextEpoch()
		}
		if leases <= 0 {
			t.Error("the checkpoint is not leased while it is read")
		}
		return opener([]byte("3"))()
	}
	s.executed = append(s.executed, effect.Delivery{Ordinal: 3, Jump: c.Due.State})
	s.RecordStep()
	if s.nextEpoch(); leases <= 0 {
		t.Error("the checkpoint is not leased before it is read")
	}
	if s.settle(); leases != 0 || g.last != 3 || reads != 1 {
		t.Errorf("%d leases remain after %d reads, and the application is at %d", leases, reads, g.last)
	}
}
