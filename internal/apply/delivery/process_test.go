package delivery

import (
	"fmt"
	"io"
	"log/slog"
	"testing"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/recovery"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/rpc/appsocket"
	"github.com/primebft/prime/internal/state/transfer"
	"github.com/primebft/prime/internal/sys/chans"
)

// scriptedSocket is a socket without a process, whose calls do not wait for one.
type scriptedSocket struct {
	*appsocket.Server
	distrusted bool
	attached   func(bare bool) // from Attend
	observed   func()          // runs once, after the applier has read the state; may be nil
	delivering func()          // runs in Deliver; may be nil
	jumps      string
	discarded  func(app.Way, uint32, uint64, bool) bool // from Govern
}

func newScriptedSocket() *scriptedSocket {
	return &scriptedSocket{Server: appsocket.New(appsocket.Info{Replica: 1, Epoch: 1}, slog.New(slog.DiscardHandler))}
}

func (s *scriptedSocket) Attend(_ func(), attached func(bool)) { s.attached = attached }
func (s *scriptedSocket) Distrusted() bool                     { return s.distrusted }

func (s *scriptedSocket) Govern(version int, admits func(app.Way, int) error,
	discarded func(app.Way, uint32, uint64, bool) bool) {
	s.discarded = discarded
	s.Server.Govern(version, admits, discarded)
}

// distrust attaches a process whose state may be of another history.
func (s *scriptedSocket) distrust() {
	s.distrusted = true
	s.attached(true)
}

func (s *scriptedSocket) State() recovery.State {
	if s.distrusted {
		return recovery.Invalid
	}
	return recovery.Current
}

func (s *scriptedSocket) Attached() bool {
	if observed := s.observed; observed != nil {
		s.observed = nil
		observed()
	}
	return s.distrusted
}

func (s *scriptedSocket) Deliver(batch []app.Record) [][]byte {
	if s.delivering != nil {
		s.delivering()
	}
	if s.distrusted {
		return nil
	}
	return make([][]byte, len(batch))
}

func (s *scriptedSocket) Jump(at app.Position, _ func() (io.ReadCloser, error)) error {
	s.jumps, s.distrusted = s.jumps+fmt.Sprint("Jump ", at.Ordinal), false
	return nil
}

func (s *scriptedSocket) Replace(at app.Position, _ func() (io.ReadCloser, error)) error {
	s.jumps, s.distrusted = s.jumps+fmt.Sprint("Replace ", at.Ordinal), false
	return nil
}

// A forced reconfiguration replaces the state of a process with its own state transfer, also before that has attached.
func TestCondemnedProcessAttachesLate(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		way         app.Way
		undelivered bool
		want        string
		discarded   bool // a state of the running epoch
	}{{app.OwnWay, false, "Replace 49", true}, {app.OwnWay, true, "Jump 49", false},
		{app.NoWay, false, "Jump 49", false}} {
		socket := newScriptedSocket()
		s := newStepper(socket, func(o *Options) { o.Way, o.Undelivered, o.Running = c.way, c.undelivered, 2 })
		if socket.discarded(c.way, 2, 51, true) != c.discarded {
			t.Errorf("%+v: the test for a discarded state differs", c)
		}
		s.Judge((*recovery.Trust).Condemn)
		s.made[49] = checkpointAt(app.Position{Ordinal: 49, Index: 1}, Nothing, nil)
		s.executed = append(s.executed, effect.Delivery{Ordinal: 49, Jump: s.made[49].Due.State})
		if s.settle(); socket.jumps != c.want {
			t.Errorf("%+v: the socket got %q", c, socket.jumps)
		}
	}
}

// The stream evicts the batch in delivery. If that is then not executed, the application needs a checkpoint.
func TestInterruptedBatchWasEvicted(t *testing.T) {
	t.Parallel()
	socket := newScriptedSocket()
	s := newStepper(socket, func(o *Options) { o.Way = app.EnginesWay })
	s.records.Keep(1000, 1<<20)
	socket.delivering = func() {
		s.execute(2, 20)
		socket.distrust()
	}
	s.execute(1, 1)
	if s.settle(); s.records.Oldest() == 1 || socket.jumps != "" || !s.Plan().AskCheckpoint {
		t.Errorf("the oldest ordinal is %d, the socket got %q, and the plan is %+v", s.records.Oldest(), socket.jumps,
			s.Plan())
	}
}

// A restart of the process must not cost the spool of a long transfer, but the core does not wait for ever.
func TestSpoolOutlastsARestartOfTheProcess(t *testing.T) {
	t.Parallel()
	s := newStepper(newScriptedSocket(), func(o *Options) { o.Way = app.EnginesWay })
	facts := recovery.Transfers{CoreNeeds: transfer.Target{Ordinal: 600},
		Spool: recovery.Spool{Phase: recovery.SpoolRunning, Base: transfer.Target{Ordinal: 200}, Stored: true, Known: 600}}
	s.clock.Advance(59 * time.Second)
	if got := s.Steer(facts).Transfer; got.Spool != recovery.KeepSpool || got.Fetch.Ordinal != 0 {
		t.Errorf("after 59 s, the plan is %+v", got)
	}
	s.clock.Advance(61 * time.Second)
	if got := s.Steer(facts).Transfer; got.Spool != recovery.DropSpool || got.Fetch.Ordinal != 600 {
		t.Errorf("after 61 s, the plan is %+v", got)
	}
}

// A process that attaches just after a step has read its state wakes the applier.
func TestAttachDuringAnIdleStep(t *testing.T) {
	t.Parallel()
	socket := newScriptedSocket()
	s := newStepper(socket, func(o *Options) { o.Way = app.EnginesWay })
	s.execute(1, 1)
	s.settle()
	socket.observed = socket.distrust
	if step := s.Step(); step != Idle || !chans.Closed(s.changed) {
		t.Errorf("step %d; woken: %t", step, chans.Closed(s.changed))
	}
}

// A replica that has lost its state requests a checkpoint for a distrusted process. Without one, the process must
// start empty.
func TestDistrustedProcessAwaitsACheckpoint(t *testing.T) {
	t.Parallel()
	for want, event := range map[string]func(*stepper){
		"Jump 2": func(s *stepper) { s.Fetched(gaugeAt(2)) },
		"Jump 0": func(s *stepper) { s.Unanswered(true) },
	} {
		socket := newScriptedSocket()
		s := newStepper(socket, func(o *Options) { o.Way, o.Doubts = app.EnginesWay, LostState }).roomy()
		socket.distrust()
		s.execute(1, 3)
		if s.settle(); socket.jumps != "" || !s.Plan().AskCheckpoint {
			t.Fatalf("the socket got %q, and the plan is %+v", socket.jumps, s.Plan())
		}
		event(s)
		if s.settle(); socket.jumps != want || s.Plan().Phase != recovery.Following {
			t.Errorf("the socket got %q, want %q; the plan is %+v", socket.jumps, want, s.Plan())
		}
	}
}
