package snapshot

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
)

// TestStoredFormat2 reads a list and its blocks as release 1.10.0 writes them, and writes the same. The files never
// change.
func TestStoredFormat2(t *testing.T) {
	t.Parallel()
	stored := os.DirFS("testdata/format2")
	head, app := content(1, 300, testBlock+9)
	open := func(dir string) *Store {
		s, err := Open(Options{Dir: dir, BlockSize: testBlock, Owner: [32]byte{1}})
		check(t, err)
		t.Cleanup(s.Close)
		return s
	}
	written, copied := t.TempDir(), t.TempDir()
	m, err := write(open(written), 7, head, app)
	check(t, err)
	check(t, os.CopyFS(copied, stored))
	c := open(copied).Find(m.Digest())
	if c == nil {
		t.Fatal("the stored checkpoint is not found")
	}
	check(t, same(c, head, app))
	check(t, fs.WalkDir(stored, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		want, err := fs.ReadFile(stored, name)
		if got, failed := os.ReadFile(filepath.Join(written, name)); !bytes.Equal(got, want) {
			t.Errorf("%s differs from the stored file: %v", name, failed)
		}
		return err
	}))
}
