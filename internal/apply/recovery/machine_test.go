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

var (
	own, others = wire.Digest{1}, wire.Digest{2}

	dissent    = Event{Kind: Dissent, Ordinal: 10, Digest: own}
	outvote    = Event{Kind: Dissent, Ordinal: 10, Digest: own, Outvoted: true}
	confirmed  = Event{Kind: Confirmed, Ordinal: 50}
	quorum     = Event{Kind: Quorum, Ordinal: 10, Digest: own, Others: others}
	again      = Event{Kind: Quorum, Ordinal: 60, Digest: own, Others: others}
	started    = Event{Kind: Started, Ordinal: 10, Newest: 10}
	forced     = Event{Kind: Forced, Ordinal: 20}
	installing = Event{Kind: Installing, Ordinal: 20}
	installed  = Event{Kind: Installed, Ordinal: 20}
	tooSlow    = Event{Kind: TooSlow}
	lost       = Event{Kind: Lost}
)

func after(events ...Event) *Machine {
	m := new(Machine)
	for _, e := range events {
		m.Step(e)
	}
	return m
}

// TestTable checks every state against every event that can change one.
func TestTable(t *testing.T) {
	const C, D, O, L, M, X, R, V, F = Current, Disputed, Outvoted, Lagging, Missing, Condemned, Replacing, Overruled, Faulty
	events := [...]Event{dissent, outvote, confirmed, tooSlow, lost, installing, installed, forced, again, started}
	for state, row := range map[State]struct {
		path []Event
		next [len(events)]State
	}{
		C: {nil, [...]State{D, O, C, L, M, C, C, X, V, C}},
		D: {[]Event{dissent}, [...]State{D, O, C, L, M, D, D, X, V, D}},
		O: {[]Event{outvote}, [...]State{O, O, C, L, M, O, O, X, V, O}},
		L: {[]Event{tooSlow}, [...]State{L, L, L, L, M, C, L, X, V, L}},
		M: {[]Event{lost}, [...]State{M, M, M, M, M, C, M, X, V, M}},
		X: {[]Event{forced}, [...]State{X, X, X, X, X, R, X, X, V, X}},
		R: {[]Event{forced, installing}, [...]State{R, R, R, X, X, R, C, X, V, R}},
		V: {[]Event{quorum}, [...]State{V, V, V, V, V, V, V, V, V, X}},
		F: {[]Event{quorum, started, again}, [...]State{F, F, F, F, F, F, F, F, F, X}},
	} {
		for i, e := range events {
			m := after(row.path...)
			if m.State() != state {
				t.Fatalf("the path to %v leads to %v", state, m.State())
			}
			if m.Step(e); m.State() != row.next[i] {
				t.Errorf("%v and %+v give %v, want %v", state, e, m.State(), row.next[i])
			}
		}
	}
}

func TestSequences(t *testing.T) {
	fetched, discarded := Event{Kind: Fetched, Ordinal: 50}, Event{Kind: Discarded}
	for name, c := range map[string]struct {
		events []Event
		want   State
	}{
		"a dispute outlasts an installation":    {[]Event{outvote, lost, installing, installed}, Outvoted},
		"an older checkpoint ends no dispute":   {[]Event{outvote, {Kind: Confirmed, Ordinal: 9}}, Outvoted},
		"a stable checkpoint ends no dispute":   {[]Event{outvote, {Kind: Stable, Ordinal: 50}}, Outvoted},
		"a fetched checkpoint confirms nothing": {[]Event{outvote, fetched, confirmed}, Outvoted},
		"a forced change ends a dispute":        {[]Event{outvote, forced, installing, installed}, Current},
		"a rollback lowers the dispute": {[]Event{outvote, {Kind: RolledBack, Ordinal: 5}, {Kind: Confirmed, Ordinal: 6}},
			Current},
		"an earlier restore replaces nothing":  {[]Event{forced, installing, {Kind: Installed, Ordinal: 10}}, Replacing},
		"a replaced state is not judged again": {[]Event{quorum, started, discarded, quorum, outvote}, Current},
		"a confirmation ends the trial":        {[]Event{quorum, started, discarded, confirmed, again}, Overruled},
		"only an own checkpoint ends it":       {[]Event{quorum, started, discarded, fetched, confirmed, again}, Faulty},
		"a log from a wrong checkpoint":        {[]Event{quorum, started, discarded, confirmed, started}, Condemned},
		"a log from a later one": {[]Event{quorum, started, discarded, {Kind: Started, Ordinal: 11, Newest: 11}},
			Current},
	} {
		if got := after(c.events...).State(); got != c.want {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}

func TestAwaited(t *testing.T) {
	stable := func(ordinal uint64) Event { return Event{Kind: Stable, Ordinal: ordinal, Digest: own} }
	for name, c := range map[string]struct {
		events []Event
		want   transfer.Target
		ok     bool
	}{
		"the start of the stream": {nil, transfer.Target{}, true},
		"none of this epoch":      {[]Event{quorum, started, {Kind: Entered, Ordinal: 11}}, transfer.Target{}, false},
		"the verdict":             {[]Event{quorum, started, stable(9)}, transfer.Target{Ordinal: 10, Digest: others}, true},
		"a quorum against it":     {[]Event{quorum, started, stable(10)}, transfer.Target{Ordinal: 10, Digest: own}, true},
		"a rolled-back verdict":   {[]Event{quorum, started, {Kind: RolledBack, Ordinal: 10}}, transfer.Target{}, true},
	} {
		if got, ok := after(c.events...).Awaited(); ok != c.ok || ok && got != c.want {
			t.Errorf("%s: %+v, %v", name, got, ok)
		}
	}
}

func TestEvidenceAndWithholding(t *testing.T) {
	first := transfer.Target{Ordinal: 10, Digest: own}
	m := after(dissent)
	if m.WithheldThrough() != 0 || m.Evidence() != first {
		t.Errorf("disputed: %+v", m)
	}
	if m.Step(Event{Kind: Dissent, Ordinal: 15, Digest: others, Outvoted: true}); m.Evidence() != first ||
		m.WithheldThrough() != math.MaxUint64 {
		t.Errorf("outvoted: %+v", m)
	}
	if m.Step(forced); m.WithheldThrough() != forced.Ordinal || m.Evidence() != first {
		t.Errorf("forced: %+v", m)
	}
	if m = after(quorum, started, installing, installed, confirmed, again); m.Evidence().Ordinal != again.Ordinal {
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
		var m Machine
		judged := false
		for range rapid.IntRange(1, 30).Draw(t, "events") {
			e := Event{Kind: Kind(rapid.IntRange(0, int(Installed)).Draw(t, "kind")), Digest: own, Others: others,
				Ordinal: rapid.Uint64Range(1, 9).Draw(t, "ordinal"), Outvoted: rapid.Bool().Draw(t, "outvoted")}
			m.Step(e)
			judged = judged || e.Kind == Quorum || e.Kind == Forced
			if !judged && m.State() > Missing {
				t.Fatalf("%v without a quorum", m.State())
			}
			if loaded := m.record().machine(); loaded.record() != m.record() || loaded.Withholds() != m.Withholds() {
				t.Fatalf("%+v is loaded as %+v", m, loaded)
			}
		}
	})
}

// Wherever the power fails, an overruled state is not restored, and a replica that is overruled repeatedly stays down.
func TestPowerLoss(t *testing.T) {
	for writes := range 8 {
		dir, down := &directory{t.TempDir(), writes}, false
		for newest := uint64(100); newest < 700 && !down; newest += 100 {
			f, m, err := Open(dir.path, dir)
			if down = errors.Is(err, ErrDiffers); down {
				break
			} else if err != nil {
				t.Fatal(err)
			}
			overruled, current := m.State().Stops(), func() Machine { return m }
			if m.Step(Event{Kind: Started, Ordinal: newest, Newest: newest}); overruled && m.State() != Condemned {
				t.Fatalf("power for %d writes: the state of ordinal %d is %v", writes, newest, m.State())
			}
			if f.Save(current) == nil { // otherwise the replica does not start
				m.Step(Event{Kind: Quorum, Ordinal: newest + 50, Digest: own, Others: others})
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
	for text, want := range map[string]State{
		`{"trust": "contradicted", "wrong": 18446744073709551615}`:            Overruled,
		`{"trust": "contradicted", "wrong": 18446744073709551615, ` + verdict: Overruled,
		`{"trust": "replaced", "wrong": 10, ` + verdict:                       Current,
		`{"trust": "sound", "wrong": 10, ` + verdict:                          Current,
	} {
		dir := &directory{t.TempDir(), 9}
		if err := dir.Write(RecordFile, []byte(text)); err != nil {
			t.Fatal(err)
		}
		_, m, err := Open(dir.path, dir)
		if err != nil || m.State() != want {
			t.Fatalf("%s: %v, %v", text, m.State(), err)
		}
		if m.Step(started); m.State() != Condemned || !m.Wrong(10) || m.Wrong(11) {
			t.Errorf("%s: %+v", text, m)
		}
		if awaited, _ := m.Awaited(); awaited.Digest == others {
			t.Errorf("%s: a checkpoint with f+1 votes is awaited", text)
		}
		m.Step(Event{Kind: Stable, Ordinal: 10, Digest: others})
		if awaited, ok := m.Awaited(); !ok || awaited.Digest != others {
			t.Errorf("%s: the stable checkpoint is not awaited", text)
		}
	}
}

func TestEmptyRecordIsRemoved(t *testing.T) {
	dir := &directory{t.TempDir(), 9}
	f, m, _ := Open(dir.path, dir)
	for i, e := range []Event{dissent, confirmed} {
		m.Step(e)
		err := f.Save(func() Machine { return m })
		if _, absent := os.Stat(filepath.Join(dir.path, RecordFile)); err != nil || (absent != nil) != (i == 1) {
			t.Errorf("after %+v: %v, %v", e, err, absent)
		}
	}
}

func TestReadErrorIsNoDivergence(t *testing.T) {
	memfs.New("/m").FailEach("/m", memfs.EIO, func() error {
		_, _, err := Open("/m", nil)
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
		m := record{Trust: replaced, Wrong: 10, Ordinal: 10, Own: encode(own), Others: encode(others)}.machine()
		m.Step(Event{Kind: Started, Ordinal: 10, Digest: stored, Newest: 10})
		if awaited, _ := m.Awaited(); awaited.Digest != want {
			t.Errorf("with the stored checkpoint %v, the replica awaits %v, want %v", stored, awaited.Digest, want)
		}
	}
}
