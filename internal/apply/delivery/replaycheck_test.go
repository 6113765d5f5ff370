package delivery

import (
	"encoding/hex"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/recovery"
	"github.com/primebft/prime/internal/apply/reply"
)

// execution is one run of a replica, with its file of results.
type execution struct {
	t     *testing.T
	check *replayCheck
	epoch uint32
}

func beginExecution(t *testing.T, path string) *execution {
	t.Helper()
	check, err := openReplayCheck(&epoch{Options: Options{ResultsFile: path, Log: slog.New(slog.DiscardHandler)}}, false)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(check.results.close)
	return &execution{t, check, 1}
}

// run executes ordinals with one update each, and returns the one that differs, or 0.
func (x *execution) run(from, to uint64, result []byte) uint64 {
	var batch []app.Record
	var results [][]byte
	for ordinal := from; ordinal <= to; ordinal++ {
		r := app.Record{Epoch: x.epoch, Ordinal: ordinal, Index: 1, Total: 1, Origin: 1, Client: [32]byte{1}}
		batch = append(batch, r)
		results = append(results, result)
	}
	if changed, ok := errors.AsType[*changedResults](x.check.compare(batch, results)); ok {
		return changed.ordinal
	}
	return 0
}

func (x *execution) expect(from, to uint64, result []byte, differs uint64) {
	x.t.Helper()
	if got := x.run(from, to, result); got != differs {
		x.t.Fatalf("the ordinals %d to %d differ at %d, want %d", from, to, got, differs)
	}
}

func TestReplayCheck(t *testing.T) {
	first, other := []byte("first"), []byte("other")
	for name, test := range map[string]func(t *testing.T, restart func() *execution, path string){
		"a stored state keeps its difference": func(_ *testing.T, restart func() *execution, _ string) {
			restart().expect(3, 5, other, 3)
			restart().expect(1, 5, unknown, 3)
			restart().expect(6, 6, first, 3)
			restart().expect(1, 5, first, 0)
			restart().expect(1, 5, unknown, 0)
		},
		"a replay that is longer than the ring": func(_ *testing.T, restart func() *execution, _ string) {
			restart().expect(1, resultSlots+5, first, 0)
			restart().expect(1, resultSlots+5, first, 0)
			x := restart()
			x.expect(1, 1, other, 0)
			x.expect(2, resultSlots+5, first, 6)
		},
		"an ordinal of another epoch is new": func(_ *testing.T, restart func() *execution, _ string) {
			restart().expect(6, resultSlots+5, first, 0)
			x := restart()
			x.epoch = 2
			x.expect(3, 5, other, 0)
			x.expect(3, 5, first, 3)
		},
		"a later epoch discards the marked ordinal": func(t *testing.T, restart func() *execution, _ string) {
			restart().expect(4, 5, other, 4)
			x := restart()
			x.epoch = 2
			x.expect(1, 1, other, 0)
			if x.check.differed.Load() != 0 {
				t.Error("the health warning remains")
			}
		},
		"a no-op replaces the marked ordinal": func(t *testing.T, restart func() *execution, _ string) {
			restart().expect(4, 5, other, 4)
			x := restart()
			noOp := app.Record{Epoch: 1, Ordinal: 4, Index: 1, Total: 1, Time: 9}
			if err := x.check.compare([]app.Record{noOp}, [][]byte{nil}); err != nil {
				t.Fatal(err)
			}
			x.expect(5, 6, first, 0)
		},
		"oversized results are equal": func(_ *testing.T, restart func() *execution, _ string) {
			restart().expect(6, 6, make([]byte, reply.MaxResult+1), 0)
			restart().expect(6, 6, make([]byte, reply.MaxResult+9), 0)
			restart().expect(6, 6, make([]byte, reply.MaxResult), 6)
		},
		"a damaged slot omits only its comparison": func(t *testing.T, restart func() *execution, path string) {
			content, _ := os.ReadFile(path)
			content[slotOf(2)*slotBytes+20]++
			if err := os.WriteFile(path, content[:len(content)-1], 0o600); err != nil {
				t.Fatal(err)
			}
			restart().expect(5, 5, other, 0)
			restart().expect(2, 3, other, 3)
		},
	} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "results")
			restart := func() *execution { return beginExecution(t, path) }
			restart().expect(1, 5, first, 0)
			test(t, restart, path)
		})
	}
}

// The file is stored data: later releases must read these bytes.
func TestStoredResults(t *testing.T) {
	const stored = "010000000000000000000000000000000000000000000000000000005d4cdc55" + // the mark
		"0000000000000000000000000000000000000000000000000000000000000000" +
		"0100000000000000000000000000000001000000bdab585e739667b1071cdee9"
	path := filepath.Join(t.TempDir(), "results")
	beginExecution(t, path).expect(1, 1, []byte("first"), 0)
	beginExecution(t, path).expect(1, 1, []byte("other"), 1)
	content, err := os.ReadFile(path)
	if got := hex.EncodeToString(content); got != stored {
		t.Errorf("the file has %s (%v), want %s", got, err, stored)
	}
}

func TestUnreadableResultsAreNoEmptyRecord(t *testing.T) {
	if _, err := readResultLog(t.TempDir(), slog.New(slog.DiscardHandler)); err == nil {
		t.Error("a directory was read as a file of results")
	}
}

// A process that kept its state would get the same installation again, without a pause.
func TestProcessWithItsOwnTransferGivesUpADifference(t *testing.T) {
	for name, edit := range map[string]func(*Options){
		"the replica has no record of a delivery":  func(o *Options) { o.Undelivered = true },
		"a forced reconfiguration continues there": func(o *Options) { o.Forced = Branch{Epoch: 1, Ordinal: 5} },
	} {
		path := filepath.Join(t.TempDir(), "results")
		beginExecution(t, path).expect(1, 5, []byte("first"), 0)
		beginExecution(t, path).expect(5, 5, []byte("other"), 5)
		socket := newScriptedSocket()
		s := newStepper(socket, func(o *Options) { o.Way, o.ResultsFile = app.OwnWay, path; edit(o) })
		to := &jump{at: app.Position{Ordinal: 5, Index: 1}, content: Nothing, mode: recovery.Replace}
		if err := s.adapter.install(to); err != nil || socket.jumps != "Replace 5" {
			t.Errorf("%s: the socket got %q (%v)", name, socket.jumps, err)
		}
		if !socket.discarded(app.OwnWay, 1, 5, true) {
			t.Errorf("%s: the process keeps its state", name)
		}
	}
}

func TestReplicaIsBusyUntilTheLogIsReplayed(t *testing.T) {
	s := newStepper(app.Func(func(app.Record) []byte { return nil }), nil).roomy()
	s.NoteLogged(3)
	s.execute(1, 3)
	if !s.Standing().Comparing {
		t.Error("the replica does not wait for the replay")
	}
	s.settle()
	s.execute(4, 4)
	if s.Standing().Comparing {
		t.Error("the replica waits for a new ordinal")
	}
}

// watchedLedger is a ledger that calls a function before it applies records.
type watchedLedger struct {
	*ledger
	applies func()
}

func (l *watchedLedger) Apply(batch []app.Record, position []byte) ([][]byte, error) {
	l.applies()
	return l.ledger.Apply(batch, position)
}

// One batch has both the records that a database skips, and the rest of the log.
func TestReplicaIsBusyWhileADatabaseFinishesTheLog(t *testing.T) {
	db := &watchedLedger{ledger: ledgerUpTo(1)}
	r, calls := startRun(db, nil), 0
	db.applies = func() {
		r.Unanswered(false) // any event makes a new plan during the call
		if calls++; !r.Standing().Comparing && !r.Standing().Restoring {
			t.Errorf("the replica looks ready: %+v", r.Standing())
		}
	}
	r.NoteLogged(3)
	for ordinal := uint64(1); ordinal <= 3; ordinal++ {
		r.executed = append(r.executed, *delivery(ordinal, 1, 10))
	}
	if r.settle(); calls == 0 || len(db.state) != 3 {
		t.Errorf("%d calls have applied %v", calls, db.state)
	}
}
