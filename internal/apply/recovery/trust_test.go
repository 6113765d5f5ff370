package recovery

import (
	"errors"
	"math"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"pgregory.net/rapid"

	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/memfs"
	"github.com/primebft/prime/internal/state/transfer"
)

// An event changes a Trust.
type event func(*Trust)

var (
	own, others = wire.Digest{1}, wire.Digest{2}

	dissent            event = func(t *Trust) { t.Dissent(ownAt(10), false) }
	outvote            event = func(t *Trust) { t.Dissent(ownAt(10), true) }
	quorum             event = func(t *Trust) { t.Overrule(ownAt(10), others) }
	again              event = func(t *Trust) { t.Overrule(ownAt(60), others) }
	forced             event = func(t *Trust) { t.Force(transfer.Target{Ordinal: 20}) }
	fetched            event = func(t *Trust) { t.Borrow(50) }
	discarded          event = func(t *Trust) { t.Replaced(new(*t)) }
	installed          event = func(t *Trust) { t.Borrow(20); discarded(t) }
	confirmed, started       = confirm(50), start(10)
)

func ownAt(ordinal uint64) transfer.Target { return transfer.Target{Ordinal: ordinal, Digest: own} }
func confirm(ordinal uint64) event         { return func(t *Trust) { t.Confirm(ordinal) } }
func start(from uint64) event              { return func(t *Trust) { t.Start(from, from, wire.Digest{}) } }
func rollBack(kept uint64) event           { return func(t *Trust) { t.RollBack(kept) } }
func stable(ordinal uint64) event          { return func(t *Trust) { t.Learn(ownAt(ordinal)) } }

func after(events ...event) *Trust {
	t := new(Trust)
	for _, e := range events {
		e(t)
	}
	return t
}

// standing is the verdict, or the dispute of a sound state.
func standing(t *Trust) string {
	switch {
	case t.Verdict() != Sound:
		return [...]string{Condemned: "condemned", Overruled: "overruled", Faulty: "faulty"}[t.Verdict()]
	case t.Withholds():
		return "outvoted"
	case t.Dispute() != 0:
		return "disputed"
	}
	return "sound"
}

// TestTable checks every standing against every event that can change one.
func TestTable(t *testing.T) {
	const S, D, O, C, V, F = "sound", "disputed", "outvoted", "condemned", "overruled", "faulty"
	events := [...]event{dissent, outvote, confirmed, installed, forced, again, started}
	for state, row := range map[string]struct {
		path []event
		next [len(events)]string
	}{
		S: {nil, [...]string{D, O, S, S, C, V, S}},
		D: {[]event{dissent}, [...]string{D, O, S, D, C, V, D}},
		O: {[]event{outvote}, [...]string{O, O, S, O, C, V, O}},
		C: {[]event{forced}, [...]string{C, C, C, S, C, V, C}},
		V: {[]event{quorum}, [...]string{V, V, V, V, V, V, C}},
		F: {[]event{quorum, started, again}, [...]string{F, F, F, F, F, F, C}},
	} {
		for i, e := range events {
			m := after(row.path...)
			if standing(m) != state {
				t.Fatalf("the path to %s leads to %s", state, standing(m))
			}
			if e(m); standing(m) != row.next[i] {
				t.Errorf("%s and event %d give %s, want %s", state, i, standing(m), row.next[i])
			}
		}
	}
}

func TestSequences(t *testing.T) {
	forcedMeanwhile := func(t *Trust) { before := *t; forced(t); t.Replaced(&before) }
	for name, c := range map[string]struct {
		events []event
		want   string
	}{
		"a dispute outlasts an installation":    {[]event{outvote, installed}, "outvoted"},
		"an older checkpoint ends no dispute":   {[]event{outvote, confirm(9)}, "outvoted"},
		"a stable checkpoint ends no dispute":   {[]event{outvote, stable(50)}, "outvoted"},
		"a fetched checkpoint confirms nothing": {[]event{outvote, fetched, confirmed}, "outvoted"},
		"a forced change ends a dispute":        {[]event{outvote, forced, installed}, "sound"},
		"a rollback lowers the dispute":         {[]event{outvote, rollBack(5), confirm(6)}, "sound"},
		"an earlier restore replaces nothing":   {[]event{forced, forcedMeanwhile}, "condemned"},
		"a replaced state is not judged again":  {[]event{quorum, started, discarded, quorum, outvote}, "sound"},
		"a confirmation ends the trial":         {[]event{quorum, started, discarded, confirmed, again}, "overruled"},
		"only an own checkpoint ends it": {[]event{quorum, started, discarded, fetched, confirmed, again},
			"faulty"},
		"a log from a wrong checkpoint": {[]event{quorum, started, discarded, confirmed, started}, "condemned"},
		"a log from a later one":        {[]event{quorum, started, discarded, start(11)}, "sound"},
	} {
		if got := standing(after(c.events...)); got != c.want {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}
}

// awaited returns the checkpoint that the application may install in an epoch whose stable checkpoint is known or zero.
func awaited(t *Trust, began uint64, stable transfer.Target) transfer.Target {
	t.Learn(stable)
	f := Facts{Trust: *t, Epoch: Epoch{Began: began}}
	f.Epoch.Newest[Agreed] = stable
	return f.newest()
}

func TestAwaited(t *testing.T) {
	var none transfer.Target
	for name, c := range map[string]struct {
		events       []event
		began        uint64
		stable, want transfer.Target
	}{
		"the start of the stream": {nil, 0, none, none},
		"none of this epoch":      {[]event{quorum, started}, 11, none, none},
		"the verdict": {[]event{quorum, started}, 0, ownAt(9),
			transfer.Target{Ordinal: 10, Digest: others}},
		"a quorum against it":   {[]event{quorum, started}, 0, ownAt(10), ownAt(10)},
		"a rolled-back verdict": {[]event{quorum, started, rollBack(10)}, 0, none, none},
	} {
		if got := awaited(after(c.events...), c.began, c.stable); got != c.want {
			t.Errorf("%s: %+v", name, got)
		}
	}
}

func TestEvidenceAndWithholding(t *testing.T) {
	first := ownAt(10)
	m := after(dissent)
	if m.WithheldThrough() != 0 || m.Evidence() != first {
		t.Errorf("disputed: %+v", m)
	}
	m.Dissent(transfer.Target{Ordinal: 15, Digest: others}, true)
	if m.Evidence() != first || m.WithheldThrough() != math.MaxUint64 {
		t.Errorf("outvoted: %+v", m)
	}
	if forced(m); m.WithheldThrough() != 20 || m.Evidence() != first {
		t.Errorf("forced: %+v", m)
	}
	if m = after(quorum, started, installed, confirmed, again); m.Evidence().Ordinal != 60 {
		t.Errorf("a second incident: %+v", m)
	}
	if m = after(forced); m.WithheldThrough() != 0 || m.Evidence().Ordinal != 0 {
		t.Errorf("forced without a dispute: %+v", m)
	}
}

// directory is a Directory whose power fails after a number of changes.
type directory struct {
	path string
	left int
}

var errPower = errors.New("no power")

func (d *directory) Write(name string, text []byte) error {
	if d.left--; d.left == -1 {
		return errPower
	}
	return os.WriteFile(filepath.Join(d.path, name), text, 0o600)
}

func (d *directory) Remove(name string) error { return os.RemoveAll(filepath.Join(d.path, name)) }

// After any events, a restart keeps the verdicts, and only a quorum or a forced change has condemned a state.
func TestRestart(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var m Trust
		judged := false
		for range rapid.IntRange(1, 30).Draw(t, "events") {
			at, outvoted := ownAt(rapid.Uint64Range(1, 9).Draw(t, "ordinal")), rapid.Bool().Draw(t, "outvoted")
			events := []event{
				func(m *Trust) { m.Overrule(at, others); judged = true }, func(m *Trust) { m.Force(at); judged = true },
				func(m *Trust) { m.Dissent(at, outvoted) }, func(m *Trust) { m.Borrow(at.Ordinal) }, discarded,
				start(at.Ordinal), stable(at.Ordinal), confirm(at.Ordinal), rollBack(at.Ordinal),
			}
			events[rapid.IntRange(0, len(events)-1).Draw(t, "event")](&m)
			if !judged && m.Verdict() != Sound {
				t.Fatalf("%s without a quorum", standing(&m))
			}
			loaded := m.record().trust()
			if loaded.record() != m.record() || loaded.Withholds() != m.Withholds() || m.record().check() != nil {
				t.Fatalf("%+v is loaded as %+v: %v", m, loaded, m.record().check())
			}
		}
	})
}

// Wherever the power fails, an overruled state is not restored, and a replica that is overruled repeatedly stays down.
func TestPowerLoss(t *testing.T) {
	for writes := range 8 {
		dir, down := &directory{t.TempDir(), writes}, false
		for newest := uint64(100); newest < 700 && !down; newest += 100 {
			f, m, err := Load(dir.path, dir)
			if down = errors.Is(err, ErrDiffers); down {
				break
			} else if err != nil {
				t.Fatal(err)
			}
			overruled, current := m.Stops(), func() Trust { return m }
			if start(newest)(&m); overruled && m.Verdict() != Condemned {
				t.Fatalf("power for %d writes: the state of ordinal %d is %v", writes, newest, m.Verdict())
			}
			if f.Save(current) == nil { // otherwise the replica does not start
				m.Overrule(ownAt(newest+50), others)
				_ = f.Save(current) // the power may fail
			}
		}
		if !down {
			t.Fatalf("power for %d writes: the replica starts again and again", writes)
		}
	}
}

func TestFilesOfEarlierReleases(t *testing.T) {
	verdict := `"ordinal": 10, "own": "` + encode(own) + `", "others": "` + encode(others) + `"}`
	for text, want := range map[string]Verdict{
		`{"trust": "contradicted", "wrong": 18446744073709551615}`:            Overruled,
		`{"trust": "contradicted", "wrong": 18446744073709551615, ` + verdict: Overruled,
		`{"trust": "replaced", "wrong": 10, ` + verdict:                       Sound,
		`{"trust": "sound", "wrong": 10, ` + verdict:                          Sound,
	} {
		dir := &directory{t.TempDir(), 9}
		if err := dir.Write(RecordFile, []byte(text)); err != nil {
			t.Fatal(err)
		}
		_, m, err := Load(dir.path, dir)
		if err != nil || m.Verdict() != want {
			t.Fatalf("%s: %v, %v", text, m.Verdict(), err)
		}
		if started(&m); m.Verdict() != Condemned || !m.Wrong(10) || m.Wrong(11) {
			t.Errorf("%s: %+v", text, m)
		}
		if awaited(&m, 0, transfer.Target{}).Digest == others {
			t.Errorf("%s: a checkpoint with f+1 votes is awaited", text)
		}
		if awaited(&m, 0, transfer.Target{Ordinal: 10, Digest: others}).Digest != others {
			t.Errorf("%s: the stable checkpoint is not awaited", text)
		}
	}
}

func TestEmptyRecordIsRemoved(t *testing.T) {
	dir := &directory{t.TempDir(), 9}
	f, m, _ := Load(dir.path, dir)
	for i, e := range []event{dissent, confirmed} {
		e(&m)
		err := f.Save(func() Trust { return m })
		if _, absent := os.Stat(filepath.Join(dir.path, RecordFile)); err != nil || (absent != nil) != (i == 1) {
			t.Errorf("after event %d: %v, %v", i, err, absent)
		}
	}
}

func TestReadErrorIsNoDivergence(t *testing.T) {
	memfs.New("/m").FailEach("/m", memfs.EIO, func() error {
		_, _, err := Load("/m", nil)
		return err
	}, func(_ *memfs.FS, op memfs.Op, err error) {
		if errors.Is(err, ErrDiffers) || errors.Is(err, syscall.EIO) != (op.N > 0) {
			t.Errorf("EIO at %+v: %v", op, err)
		}
	})
}

// TestCheckpointThatAnEarlierReleaseInstalled checks a replica that release 7 has given its peers' checkpoint. If those
// peers have stopped too, that checkpoint never becomes stable, and the replica must still be able to offer its state.
func TestCheckpointThatAnEarlierReleaseInstalled(t *testing.T) {
	own, others := wire.Digest{1}, wire.Digest{2}
	for stored, want := range map[wire.Digest]wire.Digest{own: {}, others: others, {}: {}} {
		m := record{Trust: replaced, Wrong: 10, Ordinal: 10, Own: encode(own), Others: encode(others)}.trust()
		m.Start(10, 10, stored)
		if got := awaited(&m, 0, transfer.Target{}); got.Digest != want {
			t.Errorf("with the stored checkpoint %v, the replica awaits %v, want %v", stored, got.Digest, want)
		}
	}
}
