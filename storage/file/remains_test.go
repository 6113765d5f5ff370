package file_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/primebft/prime/internal/lab/storage/storagetest"
	"github.com/primebft/prime/storage"
	"github.com/primebft/prime/storage/file"
)

// TestRemains: of a log that is refused as damaged, everything before the damage can be read, and nothing is changed.
func TestRemains(t *testing.T) {
	t.Parallel()
	for name, damage := range map[string]func(segments []string) error{
		"the end is missing": func(s []string) error { return os.Remove(s[len(s)-1]) },
		"a part is missing":  func(s []string) error { return os.Remove(s[2]) },
		"a record is unreadable": func(s []string) error {
			b, err := os.ReadFile(s[2])
			if err == nil {
				b[len(b)/2] ^= 1
				err = os.WriteFile(s[2], b, 0o600)
			}
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			o := file.Options{SegmentBytes: 500, Mark: filepath.Join(dir, "mark")}
			dir = filepath.Join(dir, "log")
			l, err := file.Open(dir, o)
			if err != nil {
				t.Fatal(err)
			}
			if err := errors.Join(storagetest.Fill(l, 1, 100, 3), l.Close()); err != nil {
				t.Fatal(err)
			}
			segments, err := filepath.Glob(filepath.Join(dir, "*.log"))
			if err = errors.Join(err, damage(segments)); err != nil {
				t.Fatal(err)
			}
			if _, err := file.Open(dir, o); !errors.Is(err, storage.ErrDamaged) {
				t.Fatalf("it opens: %v", err)
			}
			before, err := os.ReadDir(dir)
			if err != nil {
				t.Fatal(err)
			}
			l, err = file.Remains(dir, o)
			if err != nil {
				t.Fatal(err)
			}
			x := l.Extent()
			if x.First != 1 || x.Next < 10 || x.Next >= 100 {
				t.Errorf("%+v is left of 99 records", x)
			}
			storagetest.Check(t, l, 1, x.Next)
			if l.Commit([]storage.Record{storagetest.Numbered(x.Next)}) == nil {
				t.Error("it can be written to")
			}
			if err := l.Close(); err != nil {
				t.Error(err)
			}
			if after, err := os.ReadDir(dir); err != nil || len(after) != len(before) {
				t.Errorf("%d files are there, and there were %d: %v", len(after), len(before), err)
			}
		})
	}
	if _, err := file.Remains(t.TempDir(), file.Options{}); !errors.Is(err, storage.ErrDamaged) {
		t.Errorf("of nothing: %v", err)
	}
}
