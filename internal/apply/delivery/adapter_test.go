package delivery

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/recovery"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/rpc/appsocket"
)

// resuming is an app.Resumer that logs its calls, and never receives a state.
type resuming struct {
	erasing
	stored uint64
}

func (a *resuming) Reset(uint32)                          { a.calls = append(a.calls, "reset") }
func (a *resuming) Gap(after, _ app.Position)             { a.calls = append(a.calls, "gap after "+after.String()) }
func (a *resuming) TransferPoint(app.Position, int) error { return errKilled }

func (a *resuming) LastRecord() (uint32, app.Position, error) {
	return 1, app.Position{Ordinal: a.stored, Index: 1}, nil
}

func TestResumer(t *testing.T) {
	t.Parallel()
	second := func(o *Options) { o.Running = 2 }
	for name, c := range map[string]struct {
		stored uint64
		begins uint32 // after the checkpoint of ordinal 4
		edit   func(*Options)
		want   string
	}{
		"empty":                       {0, 0, nil, "[reset gap after 0.0]"},
		"behind":                      {3, 0, nil, "[gap after 3.1]"},
		"at the checkpoint":           {4, 0, nil, "[5 6 7]"},
		"ahead":                       {6, 0, nil, "[7]"},
		"at the end of an epoch":      {4, 2, second, "[5 6 7]"},
		"behind, in an earlier epoch": {3, 2, second, "[gap after 0.0]"},
		"lost log":                    {6, 0, func(o *Options) { o.Doubts = LostLog }, "[7]"},
		"discarded":                   {6, 2, second, "[gap after 0.0]"},
		"replaced by later records":   {6, 0, nil, "[gap after 0.0]"},
		"reset":                       {6, 0, func(o *Options) { o.Epoch = 2 }, "[reset gap after 0.0]"},
		"lost state":                  {6, 0, func(o *Options) { o.Doubts = LostState }, "[gap after 0.0 gap after 0.0]"},
	} {
		a := &resuming{stored: c.stored}
		r := &run{stepper: newStepper(a, c.edit)}
		if name == "replaced by later records" {
			r.records.epoch = 2
		}
		r.from(&Checkpoint{Due: &Due{State: &effect.State{Ordinal: 4, Begins: c.begins}, Records: 1}}).step(5, 7)
		if got := fmt.Sprint(a.calls); got != c.want {
			t.Errorf("%s: calls %s, want %s", name, got, c.want)
		}
	}
}

func TestNoApplicationHasTheState(t *testing.T) {
	t.Parallel()
	s := newStepper(&resuming{stored: 1}, func(o *Options) { o.Doubts = LostState })
	for o := uint64(1); o <= 3; o++ {
		s.executed = append(s.executed, effect.Delivery{Ordinal: o, Updates: []wire.Update{{}},
			Origins: []group.ID{group.ID(o)}, State: &effect.State{Ordinal: o}})
		s.settle()
		if why := s.Standing().Why; strings.Contains(why, "app.Resumer") != (o == 3) || (s.made[o] == nil) != (o == 3) {
			t.Errorf("%d of 4 applications wait: warning %q, checkpoint %v", o, why, s.made[o])
		}
	}
}

func TestEpochZeroDoesNotResetApplication(t *testing.T) {
	t.Parallel()
	a, attach := followerSocket(t)
	p := attach(appsocket.Attach{After: app.Position{Ordinal: 1, Index: 1}, Way: app.OwnWay})
	go func() { _, _ = a.Deliver(append(oneRecord(1), oneRecord(2)...), 0) }()
	p.expect(t, appsocket.KindRecords)
	_, attach = followerSocket(t)
	attach(appsocket.Attach{Way: app.OwnWay}).expect(t, appsocket.KindReset)
}

func TestLogDoesNotClearDatabaseWithoutPeers(t *testing.T) {
	t.Parallel()
	l := &ledger{state: []byte("the only copy"), position: []byte{0}}
	r := startRun(l, isolated).step(1, 2)
	if l.writes > 0 {
		t.Fatalf("%d writes without a peer", l.writes)
	}
	if err := r.Seal(0, false); err != nil {
		t.Fatal(err)
	}
	if r.settle(); !bytes.Equal(l.state, upTo(2)) {
		t.Errorf("a lone survivor has %v", l.state)
	}
}

func TestOneOpenSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := followerOf(t, &saved{})
		first, _ := a.Snapshot(0, t.Context().Done())
		if _, err := a.Snapshot(0, t.Context().Done()); !errors.Is(err, app.ErrNoSnapshot) {
			t.Fatalf("a second snapshot: %v", err)
		}
		time.AfterFunc(Grace/2, first.Release)
		if _, err := a.Snapshot(0, t.Context().Done()); err != nil {
			t.Fatalf("after the release: %v", err)
		}
	})
}

func TestAges(t *testing.T) {
	t.Parallel()
	var s *stepper
	var during Standing
	s = newStepper(app.Func(func(app.Record) []byte {
		s.clock.Advance(s.clock.Now() + time.Second)
		during = s.Standing()
		return nil
	}), nil)
	s.execute(1, 1)
	s.settle()
	s.execute(2, 4)
	s.clock.Advance(5 * time.Second)
	ages := func(s Standing) string { return fmt.Sprint(s.Call, s.CallAge, s.BacklogAge, s.BacklogWork) }
	before := ages(s.Standing())
	if s.settle(); before != "0s 4s 3s" || ages(during) != "Deliver3s 7s 3s" || ages(s.Standing()) != "0s 0s 0s" {
		t.Errorf("before: %s; during: %s; after: %s", before, ages(during), ages(s.Standing()))
	}
}

// Records that have waited for a restore make the replica busy, but say nothing about the application's pace.
func TestBacklogAgeAfterARestore(t *testing.T) {
	t.Parallel()
	a := &hooked{}
	s, calls := newStepper(a, nil).roomy(), 0
	a.restored = func(uint64) { s.clock.Advance(s.clock.Now() + time.Minute) }
	a.delivers = func([]app.Record) {
		calls++
		pace, _ := s.Pace()
		if age := s.Standing().BacklogAge; age != time.Minute || pace != 0 {
			t.Errorf("the backlog is %s old, and %s for the pace", age, pace)
		}
	}
	s.execute(1, 3)
	s.Judge((*recovery.Trust).Condemn)
	s.Fetched(gaugeAt(1))
	if s.settle(); calls == 0 {
		t.Error("no record was delivered")
	}
}

func TestReadErrorInRestore(t *testing.T) {
	t.Parallel()
	for _, failures := range []int{1, mostReads} {
		a, opened := &saved{}, 0
		r := &run{stepper: newStepper(a, nil)}
		r.from(&Checkpoint{Due: &Due{State: &effect.State{Ordinal: 4}, Content: Snapshot},
			Open: func() (io.ReadCloser, error) {
				if opened++; opened <= failures {
					return io.NopCloser(iotest.ErrReader(errKilled)), nil
				}
				return opener([]byte("state"))()
			}})
		if lasting := failures == mostReads; errors.Is(r.broke, errKilled) != lasting || (len(a.state) == 0) != lasting {
			t.Errorf("%d failures: state %q, error %v", failures, a.state, r.broke)
		}
	}
}

// nilWhenEmpty returns no snapshot while it has no state.
type nilWhenEmpty struct{ saved }

func (a *nilWhenEmpty) Snapshot() (app.Snapshot, error) {
	if len(a.state) == 0 {
		return nil, nil
	}
	return a.saved.Snapshot()
}

// TestCheckpointOfNilSnapshot opens the checkpoint without data that release 1.8.0 stored for a nil snapshot.
func TestCheckpointOfNilSnapshot(t *testing.T) {
	t.Parallel()
	a := &nilWhenEmpty{saved{state: []byte("older")}}
	if err := directOf(a, 1).jump(app.Position{Ordinal: 4, Index: 1}, nil); err != nil || len(a.state) > 0 {
		t.Errorf("the state is %q: %v", a.state, err)
	}
}
