package fsutil

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

// TestEmptyVolume: an empty directory is filled without being replaced, which a mount point would not allow.
func TestEmptyVolume(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	before, err := os.Stat(dir)
	if err = errors.Join(err, os.Mkdir(filepath.Join(dir, "lost+found"), 0o700),
		os.MkdirAll(filepath.Join(dir, stagingDir, "x"), 0o700)); err != nil {
		t.Fatal(err)
	}
	has := func(want ...string) {
		t.Helper()
		if got, err := fs.Glob(os.DirFS(dir), "*"); err != nil || !slices.Equal(got, want) {
			t.Fatalf("the directory has %q (%v), want %q", got, err, want)
		}
	}
	fill := func(tmp string) error { return WriteNew(filepath.Join(tmp, "x"), nil, 0o600) }
	failed := errors.New("failed")
	err = NewFolder(dir, 0o700, func(tmp string) error { return errors.Join(fill(tmp), failed) })
	if !errors.Is(err, failed) {
		t.Error(err)
	}
	has("lost+found")
	if err := NewFolder(dir, 0o700, func(tmp string) error {
		if err := NewFolder(dir, 0o700, fill); !errors.Is(err, errTaken) {
			t.Errorf("a concurrent call: %v", err)
		}
		return fill(tmp)
	}); err != nil {
		t.Fatal(err)
	}
	has("lost+found", "x")
	if after, err := os.Stat(dir); err != nil || !os.SameFile(before, after) || after.Mode().Perm() != 0o700 {
		t.Errorf("the directory was replaced, or has another mode: %v, %v", after, err)
	}
	if err := os.Mkdir(filepath.Join(dir, stagingDir), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := NewFolder(dir, 0o700, fill); err == nil || errors.Is(err, errTaken) {
		t.Errorf("after an interruption between two renames: %v", err)
	}
	if err := DiscardFolder(dir); err != nil {
		t.Error(err)
	}
	has("lost+found")
}

// TestRestoreKeyModes: only the effect of a recursive chmod g+rw on the directory's own keys is undone.
func TestRestoreKeyModes(t *testing.T) {
	t.Parallel()
	dir, outside := t.TempDir(), filepath.Join(t.TempDir(), "outside.key")
	key := filepath.Join(dir, "session-2.key")
	for path, mode := range map[string]fs.FileMode{key: 0o660, outside: 0o660, filepath.Join(dir, "public.key"): 0o664,
		filepath.Join(dir, "node.toml"): 0o660} {
		if err := errors.Join(os.WriteFile(path, nil, mode), os.Chmod(path, mode)); err != nil {
			t.Fatal(err)
		}
	}
	if err := errors.Join(os.Symlink(outside, filepath.Join(dir, "link.key")), os.Chmod(dir, 0o700)); err != nil {
		t.Fatal(err)
	}
	if got := RestoreKeyModes(dir); got != nil {
		t.Errorf("restored %q in a private directory", got)
	}
	if err := os.Chmod(dir, 0o770); err != nil {
		t.Fatal(err)
	}
	if got := RestoreKeyModes(dir); !slices.Equal(got, []string{key}) {
		t.Errorf("restored %q", got)
	}
	if info, err := os.Stat(key); err != nil || info.Mode() != 0o600 {
		t.Errorf("%v, %v", info, err)
	}
}
