package delivery

import (
	"errors"
	"io"
	"io/fs"
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/history"
	"github.com/primebft/prime/internal/apply/recovery"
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

// The replay of the log waits for an application that has yet to report its state, and holds its records.
func TestReplayWaitsForAnOpeningApplication(t *testing.T) {
	t.Parallel()
	s := newStepper(newScriptedSocket(), func(o *Options) { o.Way = app.EnginesWay })
	s.made[3] = gaugeAt(3)
	s.executed = append(s.executed, effect.Delivery{Ordinal: 3, Jump: s.made[3].Due.State})
	s.execute(4, 6)
	if b := s.Standing(); b.Phase != recovery.Opening || b.State != Following || s.records.Waiting() < 300 {
		t.Errorf("the replay waits for %d bytes: %+v", s.records.Waiting(), b)
	}
}

// historyUpTo returns the checkpoints of a peer whose first epoch has ended at an ordinal, and the jump to the last.
func historyUpTo(ordinal uint64) (map[uint64]*Checkpoint, effect.Delivery) {
	peer := newStepper(&gauge{}, func(o *Options) { o.History = history.InMemory(0) }).roomy()
	peer.execute(1, ordinal-1)
	last := delivery(ordinal, 1, 100)
	last.State = &effect.State{Ordinal: ordinal, Begins: 2}
	peer.executed = append(peer.executed, *last)
	peer.settle()
	return peer.made, effect.Delivery{Ordinal: ordinal, Jump: last.State}
}

// An application without snapshots is still executing an overflowed backlog when its epoch ends. It gets the rest from
// the history that begins the next epoch.
func TestHistoryFollowsAnOverflowedBacklog(t *testing.T) {
	t.Parallel()
	g := &gauge{}
	s := newStepper(g, func(o *Options) { o.History = history.InMemory(0) })
	s.records.Keep(1<<20, 4000)
	s.execute(1, 1)
	s.settle()
	s.execute(2, 60)
	s.o.History, s.o.Later = history.InMemory(0), true
	if s.nextEpoch(); s.Plan().Phase != recovery.Following || s.Standing().State != Behind {
		t.Fatalf("the application is not executing an overflowed backlog: %+v", s.Standing())
	}
	made, jump := historyUpTo(60)
	s.made, s.executed = made, append(s.executed, jump)
	s.execute(61, 61)
	if s.settle(); g.last != 61 {
		t.Errorf("the application is at ordinal %d: %+v", g.last, s.Standing())
	}
}

// The history of an epoch keeps its base if the application installs an older one only after the epoch has begun.
func TestLateInstallKeepsTheHistoryBase(t *testing.T) {
	t.Parallel()
	g := &gauge{}
	s := newStepper(g, func(o *Options) { o.History, o.Later, o.Running = history.InMemory(0), true, 2 })
	made, jump := historyUpTo(3)
	s.made, s.executed = made, append(s.executed, jump)
	s.execute(4, 5)
	s.o.History = history.InMemory(0)
	s.nextEpoch()
	if s.settle(); g.last != 5 || s.o.History.Base() != 5 {
		t.Errorf("the application is at ordinal %d, and the history follows %d", g.last, s.o.History.Base())
	}
}

// Stop ends an installation that waits for the release of a snapshot. That is no failure of the application.
func TestStopDuringAnOpenSnapshot(t *testing.T) {
	t.Parallel()
	s := newStepper(&savedGauge{}, nil)
	s.made[3], s.adapter.released = gaugeAt(3), make(chan struct{})
	s.executed = append(s.executed, effect.Delivery{Ordinal: 3, Jump: s.made[3].Due.State})
	s.RecordStep()
	s.Stop()
	if step := s.Step(); step != Finished || s.adapter.Err() != nil {
		t.Errorf("step %d, error %v", step, s.adapter.Err())
	}
}
