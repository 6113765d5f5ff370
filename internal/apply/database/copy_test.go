package database

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/primebft/prime/app"
)

// precious is a database that notes whether it was cleared.
type precious struct {
	positionOnly
	cleared bool
	failure error // of Snapshot
}

func (p *precious) Clear() error                    { p.cleared = true; return nil }
func (p *precious) Snapshot() (app.Snapshot, error) { return app.Bytes([]byte("state")), p.failure }

func point(ordinal uint64, epoch uint32, time int64) Point {
	return Point{At: app.Position{Ordinal: ordinal, Index: 1}, Epoch: epoch, Time: time}
}

// distrustedAt7 opens a database that an earlier process has distrusted after ordinal 7 of epoch 2, at time 70.
func distrustedAt7(t *testing.T) (*Store, *precious) {
	db := &precious{positionOnly: positionOnly{encode([32]byte{1}, point(7, 2, 70))}}
	s := New(db)
	s.Dir = t.TempDir()
	log := slog.New(slog.DiscardHandler)
	if err := errors.Join(s.Open([32]byte{1}, log), s.Distrust("a test"), s.Open([32]byte{1}, log)); err != nil {
		t.Fatal(err)
	}
	if err := New(db).Open([32]byte{2}, log); err == nil || s.Resuming() {
		t.Fatal("a distrusted database resumes, or another cluster takes it")
	}
	return s, db
}

func fromNothing(load func(io.Reader) error) error { return load(bytes.NewReader([]byte("state"))) }

func TestOnlyCopyIsSavedOrKept(t *testing.T) {
	fill := func(files int) func(*Store, *precious) {
		return func(s *Store, _ *precious) {
			for i := range files {
				_ = os.WriteFile(filepath.Join(s.Dir, fmt.Sprint("database-01000000-", i)), nil, 0o600) // counted below
			}
		}
	}
	before := func(forced uint32) func(uint32) bool { return func(epoch uint32) bool { return epoch < forced } }
	for name, c := range map[string]struct {
		prepare func(*Store, *precious)
		next    Point
		files   int
		refusal string
	}{
		"superseded":             {nil, point(7, 2, 70), 0, ""},
		"earlier checkpoint":     {nil, point(6, 2, 60), 1, ""},
		"unknown time":           {nil, point(6, 2, UnknownTime), 1, ""},
		"start of the stream":    {nil, Point{}, 1, ""},
		"other history":          {nil, point(6, 2, 80), 0, "differ from those of the cluster"},
		"rolled back":            {nil, point(6, 3, 80), 1, ""},
		"rolled back and passed": {func(s *Store, _ *precious) { s.ForcedSince = before(3) }, point(9, 3, 90), 1, ""},
		"after the rollback":     {func(s *Store, _ *precious) { s.ForcedSince = before(2) }, point(9, 3, 90), 0, ""},
		"reset and passed":       {func(s *Store, _ *precious) { s.NoteReset(3) }, point(9, 3, 90), 1, ""},
		"no reset":               {func(s *Store, _ *precious) { s.NoteReset(2) }, point(9, 3, 90), 0, ""},
		"distrusted by 1.8.0": {func(s *Store, db *precious) { s.last, db.position = []byte{0}, []byte{0} },
			point(9, 2, 90), 1, ""},
		"last free place": {fill(mostCopies - 1), point(6, 2, 60), mostCopies, ""},
		"too many copies": {fill(mostCopies), point(6, 2, 60), mostCopies, "must remove first"},
		"no directory": {func(s *Store, _ *precious) { s.Dir += "/missing" },
			point(6, 2, 60), 0, "cannot be saved"},
		"no data directory": {func(s *Store, _ *precious) { s.Dir = "" }, point(6, 2, 60), 0, "follow.Config.DataDir"},
		"no snapshot": {func(_ *Store, db *precious) { db.failure = app.ErrNoSnapshot },
			point(6, 2, 60), 0, "cannot be saved"},
		"a follower's index": {func(s *Store, db *precious) { s.Follower, db.failure = true, app.ErrNoSnapshot },
			point(6, 2, 60), 0, ""},
	} {
		s, db := distrustedAt7(t)
		if c.prepare != nil {
			c.prepare(s, db)
		}
		err := s.Install(c.next, fromNothing)
		files, _ := os.ReadDir(s.Dir)
		if refused := c.refusal != ""; (err != nil) != refused || db.cleared == refused || len(files) != c.files ||
			!strings.Contains(fmt.Sprint(err), c.refusal) {
			t.Errorf("%s: cleared %v, %d files, %v", name, db.cleared, len(files), err)
		}
	}
}

// forgetful is a database without snapshots, whose Clear also removes the position.
type forgetful struct{ precious }

func (f *forgetful) Clear() error            { f.position = nil; return nil }
func (f *forgetful) Restore(io.Reader) error { return errors.New("interrupted") }

func TestInterruptedRestoreLeavesAPosition(t *testing.T) {
	db := &forgetful{precious{positionOnly: positionOnly{invalid()}, failure: app.ErrNoSnapshot}}
	s := New(db)
	err := errors.Join(s.Open([32]byte{1}, slog.New(slog.DiscardHandler)), s.Install(point(6, 2, 60), fromNothing))
	if !strings.Contains(fmt.Sprint(err), "interrupted") || len(db.position) == 0 {
		t.Errorf("the position is %q after %v", db.position, err)
	}
}

func TestCopyStaysUntilTheStreamRepeatsIt(t *testing.T) {
	for time, want := range map[int64]int{70: 0, 69: 1} {
		s, _ := distrustedAt7(t)
		err := s.Install(point(6, 2, 60), fromNothing)
		if err == nil {
			_, err = s.Apply([]app.Record{{Epoch: 2, Ordinal: 7, Index: 1, Time: time}})
		}
		if files, _ := os.ReadDir(s.Dir); err != nil || len(files) != want {
			t.Errorf("after a record at time %d: %d files, %v", time, len(files), err)
		}
	}
}

// TestLossIsNoticedByEveryCall: the store then stays unreadable until Open has found the older position.
func TestLossIsNoticedByEveryCall(t *testing.T) {
	for name, call := range map[string]func(*Store) error{
		"Check":    (*Store).Check,
		"Begin":    (*Store).Begin,
		"Settle":   func(s *Store) error { return s.Settle(point(9, 2, 90)) },
		"Install":  func(s *Store) error { return s.Install(point(9, 2, 90), fromNothing) },
		"Snapshot": func(s *Store) error { _, err := s.Snapshot(); return err },
		"Apply":    func(s *Store) error { _, err := s.Apply([]app.Record{{Ordinal: 9, Index: 1}}); return err },
	} {
		s, db := distrustedAt7(t)
		if err := s.Install(point(8, 2, 80), fromNothing); err != nil {
			t.Fatal(err)
		}
		db.position = encode([32]byte{1}, point(5, 2, 50))
		if err := call(s); !errors.Is(err, ErrPositionLost) || !s.Ahead() {
			t.Errorf("%s: %v", name, err)
		}
		err := s.Open([32]byte{1}, s.log)
		if _, p := s.Stored(); err != nil || p != point(5, 2, 50) {
			t.Errorf("%s: the database resumes at %v, %v", name, p, err)
		}
	}
}

// Under load, a second checkpoint may pass the position. Copies would otherwise accumulate up to their limit.
func TestCopyStaysUntilACheckpointSupersedesIt(t *testing.T) {
	for name, c := range map[string]struct {
		first, second Point
		files         int
	}{
		"superseded":      {point(5, 2, 50), point(9, 2, 90), 0},
		"not yet reached": {point(5, 2, 50), point(6, 2, 60), 1},
		"later epoch":     {point(5, 2, 50), point(9, 3, 90), 1},
		"unknown history": {point(5, 2, UnknownTime), point(9, 2, 90), 1},
	} {
		s, _ := distrustedAt7(t)
		err := errors.Join(s.Install(c.first, fromNothing), s.Install(c.second, fromNothing))
		if files, _ := os.ReadDir(s.Dir); err != nil || len(files) != c.files {
			t.Errorf("%s: %d files, %v", name, len(files), err)
		}
	}
}

func TestRemovalOfACopyIsLogged(t *testing.T) {
	s, _ := distrustedAt7(t)
	var log strings.Builder
	s.log = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
	err := errors.Join(s.Install(point(6, 2, 60), fromNothing), s.Install(point(8, 2, 80), fromNothing))
	files, _ := os.ReadDir(s.Dir)
	_, removal, _ := strings.Cut(log.String(), "removed the saved snapshot")
	if err != nil || len(files) > 0 || !strings.Contains(removal, "database-01000000-7-46.gz") {
		t.Errorf("got %v, the files %v, and the log:\n%s", err, files, &log)
	}
}

// blocking is a database whose replica stops during one of its calls. It lists the changes that begin afterwards.
type blocking struct {
	precious
	store     *Store
	remaining int // calls until the one that blocks
	late      []string
}

func (b *blocking) call(change string) {
	if b.remaining < 0 && change != "" {
		b.late = append(b.late, change)
	}
	b.remaining--
	if b.remaining < 0 {
		b.store.Detach()
	}
}

func (b *blocking) Position() ([]byte, error)       { b.call(""); return b.precious.Position() }
func (b *blocking) Snapshot() (app.Snapshot, error) { b.call(""); return b, nil }
func (b *blocking) Release()                        {}
func (b *blocking) Clear() error                    { b.call("Clear"); b.cleared = true; return nil }

func (b *blocking) Restore(from io.Reader) error {
	b.call("Restore")
	b.cleared = false
	_, err := io.Copy(io.Discard, from)
	return err
}

func (b *blocking) WriteTo(to io.Writer) (int64, error) {
	b.call("")
	if b.cleared {
		return 0, nil
	}
	return strings.NewReader("state").WriteTo(to)
}

func (b *blocking) Apply(batch []app.Record, position []byte) ([][]byte, error) {
	b.call("Apply")
	b.position = position
	return make([][]byte, len(batch)), nil
}

func TestDetachedStoreChangesNothing(t *testing.T) {
	const callsUntilSaved = 3 // Position, Snapshot and WriteTo
	for before := 0; ; before++ {
		s, distrusted := distrustedAt7(t)
		db := &blocking{precious: *distrusted, store: s, remaining: before}
		s.db = db
		err := s.Install(point(6, 2, 60), fromNothing)
		if err == nil {
			_, err = s.Apply([]app.Record{{Ordinal: 7, Index: 1, Epoch: 2, Time: 70}})
		}
		files, _ := os.ReadDir(s.Dir)
		if db.remaining >= 0 {
			if err != nil || len(files) != 0 {
				t.Errorf("without a blocked call: %d files, %v", len(files), err)
			}
			return
		}
		if isSaved := len(files) > 0; len(db.late) > 0 || isSaved != (before >= callsUntilSaved) {
			t.Errorf("blocked in call %d: later changes %v, %d files, %v", before+1, db.late, len(files), err)
		}
	}
}

func TestDetachedStoreClaimsNothing(t *testing.T) {
	for before := 0; ; before++ {
		db := &blocking{remaining: before}
		db.store = New(db)
		err := errors.Join(db.store.Open([32]byte{1}, slog.New(slog.DiscardHandler)), db.store.Begin())
		if db.remaining >= 0 {
			if !strings.Contains(fmt.Sprint(err), "content that Prime has not written") {
				t.Errorf("without a blocked call: %v", err)
			}
			return
		}
		if len(db.late) > 0 {
			t.Errorf("blocked in call %d: later changes %v, %v", before+1, db.late, err)
		}
	}
}
