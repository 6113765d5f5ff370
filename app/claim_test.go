package app

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/primebft/prime/internal/sim/memfs"
	"github.com/primebft/prime/internal/sys/vfs"
)

// blob is a database whose snapshot is its content. Clear and Restore take two transactions each.
type blob struct {
	content, initial string
	position         []byte
	failure          func() error // of WriteTo after the content, before the first Clear
	clears           int
	writes, crashAt  int // from this write on, all fail
}

var errCrashed = errors.New("crashed")

func (b *blob) write(change func()) error {
	if b.writes++; b.crashAt > 0 && b.writes >= b.crashAt {
		return errCrashed
	}
	change()
	return nil
}

func (b *blob) set(content string) error {
	_ = b.write(func() { b.content = content[:len(content)/2] }) // the next write fails too
	return b.write(func() { b.content = content })
}

func (b *blob) Position() ([]byte, error)   { return b.position, nil }
func (b *blob) Snapshot() (Snapshot, error) { return b, nil }
func (b *blob) Release()                    {}
func (b *blob) Clear() error                { b.clears++; return b.set(b.initial) }

func (b *blob) Apply(_ []Record, position []byte) ([][]byte, error) {
	if len(position) > maxPosition {
		return nil, errors.New("the position is too long")
	}
	return nil, b.write(func() { b.position = position })
}

func (b *blob) WriteTo(to io.Writer) (int64, error) {
	n, err := io.WriteString(to, b.content)
	if b.failure != nil && b.clears == 0 {
		err = b.failure()
	}
	return int64(n), err
}

func (b *blob) Restore(from io.Reader) error {
	content, err := io.ReadAll(from)
	return errors.Join(err, b.set(string(content)))
}

func claimOf(db Database, dir string) error {
	_, err := (&durable{db: db}).Claim(dir, func() error { return nil })
	return err
}

func noise(size int) string {
	b := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b)
	return string(b)
}

func TestClaim(t *testing.T) {
	t.Parallel()
	fails := func(err error) func() error { return func() error { return err } }
	missing, panics := fails(errors.New("no such table")), func() error { return **new(*error) }
	tries := 0
	transient := func() error {
		if tries++; tries == 1 {
			return errors.New("locked")
		}
		return nil
	}
	for name, c := range map[string]struct {
		blob
		empty bool
	}{
		"no bytes":             {blob{initial: "seed"}, true},
		"the initial state":    {blob{content: "0", initial: "0"}, true},
		"a large initial one":  {blob{content: noise(1 << 17), initial: noise(1 << 17)}, true},
		"a nil map":            {blob{content: `{"Data":null,"Next":0}`, initial: `{"Data":{},"Next":1}`}, true},
		"a count of zero":      {blob{content: "v1\x00\x00", initial: "v1\x00\x01row"}, true},
		"no table":             {blob{failure: missing}, true},
		"a header, no bucket":  {blob{content: "store version 1\n", initial: "store version 1\n", failure: panics}, true},
		"interrupted by Prime": {blob{content: "half", position: noPosition()}, true},
		"a counter":            {blob{content: "1", initial: "100"}, false},
		"a key":                {blob{content: `{"alice":0}`, initial: "{}"}, false},
		"large content":        {blob{content: noise(1 << 17)}, false},
		"a transient error":    {blob{content: "content", failure: transient}, false},
		"ErrNoSnapshot":        {blob{content: "content", failure: fails(ErrNoSnapshot)}, false},
		"a missing file":       {blob{failure: fails(fs.ErrNotExist)}, true},
		"a missing counter":    {blob{failure: func() error { _ = binary.BigEndian.Uint64(nil); return nil }}, true},
		"a count in decimal":   {blob{content: "0\n", initial: "1\nadmin\n"}, true},
		"an error after rows":  {blob{content: "the first rows", failure: missing}, false},
	} {
		before, dir := c.content, t.TempDir()
		for range 2 {
			if err := claimOf(&c.blob, dir); (err == nil) != c.empty || !c.empty && c.content != before || c.clears > 1 {
				t.Errorf("%s: %v, after %d calls of Clear; unchanged: %v", name, err, c.clears, c.content == before)
			}
		}
		if left, _ := os.ReadDir(dir); c.empty && len(left) > 0 {
			t.Errorf("%s: %v is left", name, left)
		}
	}
}

func TestClaimNeverClearsUnreadableContent(t *testing.T) {
	t.Parallel()
	for _, cause := range []string{"database is locked", "read state.db: input/output error", "no such column: owner",
		`column "owner" does not exist`, "lookup db: no such host", "not implemented"} {
		for _, failure := range []func() error{func() error { return errors.New(cause) }, func() error { panic(cause) }} {
			b := &blob{failure: failure}
			if err := claimOf(b, t.TempDir()); !strings.Contains(fmt.Sprint(err), "Empty()") || b.writes > 0 {
				t.Errorf("%s: %v, after %d writes", cause, err, b.writes)
			}
		}
	}
}

func TestClaimNeverClearsLargeContent(t *testing.T) {
	t.Parallel()
	b := &blob{content: noise(maxPacked + 1<<17)}
	if err := claimOf(b, t.TempDir()); !errors.Is(err, errTooLarge) || b.writes > 0 {
		t.Errorf("%v, after %d writes", err, b.writes)
	}
}

// Without a directory, content that does not fit into the position has no durable place.
func TestClaimNeedsDirectoryForCopy(t *testing.T) {
	t.Parallel()
	b := &blob{content: noise(1000)}
	if err := claimOf(b, ""); !strings.Contains(fmt.Sprint(err), "DataDir") || b.writes > 0 {
		t.Errorf("%v, after %d writes", err, b.writes)
	}
}

// Release 9 was interrupted after Clear, and had no directory.
func TestClaimResumesFromLegacyDirectory(t *testing.T) {
	defer vfs.Mount(legacyDir, memfs.New(legacyDir))()
	content := noise(1000)
	b := &blob{content: content, crashAt: 4}
	if err := claimOf(b, legacyDir); !errors.Is(err, errCrashed) || b.content != "" {
		t.Fatalf("%d bytes are left: %v", len(b.content), err)
	}
	b.crashAt = 0
	if err := claimOf(b, ""); !errors.Is(err, errNotEmpty) || b.content != content {
		t.Errorf("%d bytes are left: %v", len(b.content), err)
	}
}

// forgetful is a database whose Clear also removes the position.
type forgetful struct{ blob }

func (f *forgetful) Clear() error { return f.write(func() { f.content, f.position = "", nil }) }

// A wrapper hides the database from the replica, which then calls Restore of the adapter.
func TestInterruptedRestoreStartsOver(t *testing.T) {
	t.Parallel()
	for crashAt := 1; crashAt <= 5; crashAt++ {
		db := &forgetful{blob{content: "old", position: noPosition(), crashAt: crashAt}}
		_ = (&durable{db: db}).Restore(strings.NewReader("snapshot"))
		db.crashAt = 0
		if err := (&durable{db: db}).Restore(strings.NewReader("snapshot")); err != nil || db.content != "snapshot" {
			t.Errorf("after a crash at write %d, the content is %q: %v", crashAt, db.content, err)
		}
	}
}

// declaring is a database with the method Empty.
type declaring struct{ blob }

func (d *declaring) Empty() (bool, error) { return d.content == "schema", nil }

func TestEmptyDecides(t *testing.T) {
	t.Parallel()
	for content, want := range map[string]error{"schema": nil, "": errNotEmpty} {
		d := &declaring{blob{content: content}}
		if err := claimOf(d, t.TempDir()); err != want || d.writes > 0 {
			t.Errorf("%q: %v, after %d writes", content, err, d.writes)
		}
	}
}

// TestClaimSurvivesCrashes interrupts the check, and also its repetition, at every write.
func TestClaimSurvivesCrashes(t *testing.T) {
	t.Parallel()
	for _, content := range []string{"initial", "the only copy", noise(1000)} {
		for crashes := range 7 * 7 {
			b, dir := &blob{content: content, initial: "initial"}, t.TempDir()
			var err error
			for _, at := range []int{1 + crashes/7, 1 + crashes%7, 0} {
				b.writes, b.crashAt = 0, at
				err = claimOf(b, dir)
			}
			if b.content != content || (err == nil) != (content == "initial") || errors.Is(err, errCrashed) {
				t.Fatalf("%d bytes, crashes %d: %d bytes are left: %v", len(content), crashes, len(b.content), err)
			}
		}
	}
}

// lossy is a database whose Restore drops the snapshot.
type lossy struct{ blob }

func (*lossy) Restore(io.Reader) error { return nil }

func TestClaimKeepsCopyThatCannotBeRestored(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	err := claimOf(&lossy{blob{content: "the only copy"}}, dir)
	files, _ := filepath.Glob(filepath.Join(dir, "*"))
	if len(files) != 1 || !strings.Contains(fmt.Sprint(err), files[0]) {
		t.Fatalf("%v, with the files %v", err, files)
	}
	packed, _ := os.ReadFile(files[0])
	info, _ := os.Stat(files[0])
	if m, err := unpack(packed); err != nil || !bytes.Equal(m.head, []byte("the only copy")) || info.Mode() != 0o600 {
		t.Errorf("the copy has mode %v: %v", info.Mode(), err)
	}
}
