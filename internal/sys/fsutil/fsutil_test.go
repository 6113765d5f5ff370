package fsutil

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
)

// TestWholeOrNot: what exists is not touched, and what fails leaves nothing behind.
func TestWholeOrNot(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	file, folder := filepath.Join(dir, "file"), filepath.Join(dir, "parent", "folder")
	text := func() string {
		b, _ := os.ReadFile(file)
		return string(b)
	}
	if err := WriteNew(file, []byte("a"), 0o600); err != nil || text() != "a" {
		t.Errorf("%v, %q", err, text())
	}
	if err := WriteNew(file, []byte("b"), 0o600); !errors.Is(err, fs.ErrExist) || text() != "a" {
		t.Errorf("%v, %q", err, text())
	}
	if err := Replace(file, []byte("c")); err != nil || text() != "c" {
		t.Errorf("%v, %q", err, text())
	}
	fill := func(tmp string) error { return WriteNew(filepath.Join(tmp, "x"), nil, 0o600) }
	failed := errors.New("failed")
	err := NewFolder(folder, 0o700, func(tmp string) error { return errors.Join(fill(tmp), failed) })
	if !errors.Is(err, failed) {
		t.Error(err)
	}
	if err := NewFolder(folder, 0o700, fill); err != nil {
		t.Error(err)
	}
	if _, taken := errors.AsType[*Fault](NewFolder(folder, 0o700, fill)); !taken {
		t.Error("a folder is made twice")
	}
	if NewFolder(filepath.Join(file, "x", "y"), 0o700, fill) == nil {
		t.Error("a folder is made in a file")
	}
	for dir, want := range map[string]int{dir: 2, filepath.Dir(folder): 1, folder: 1} {
		if entries, err := os.ReadDir(dir); err != nil || len(entries) != want {
			t.Errorf("%v, %v", entries, err)
		}
	}
}
