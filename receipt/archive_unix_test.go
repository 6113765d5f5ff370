//go:build unix

package receipt_test

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/receipt"
)

func wantRefusedArchive(t *testing.T, what, dir string) {
	t.Helper()
	_, err := receipt.ReadChanges(dir)
	if text := fmt.Sprint(err); !strings.Contains(text, dir) || !strings.Contains(text, "another replica's copy") {
		t.Errorf("%s: got %v, want a refusal", what, err)
	}
}

func TestArchiveWithSpecialFiles(t *testing.T) {
	t.Parallel()
	outside := t.TempDir()
	must(0, syscall.Mkfifo(outside+"/fifo", 0o600))
	must(0, os.WriteFile(outside+"/empty", nil, 0o600))
	must(0, os.WriteFile(outside+"/change", historyAt(8).replace(1, "n1", "alice").changes[0].Encode(), 0o600))
	archive := func() string {
		dir := t.TempDir()
		must(0, errors.Join(os.Mkdir(dir+"/epochs", 0o700), os.Symlink(outside+"/change", dir+"/epochs/2.json")))
		return dir
	}
	if changes := must(receipt.ReadChanges(archive())); len(changes) != 1 {
		t.Errorf("a link to a document gives %d changes", len(changes))
	}
	for kind, create := range map[string]func(string) error{
		"FIFO":            func(path string) error { return syscall.Mkfifo(path, 0o600) },
		"link to a FIFO":  func(path string) error { return os.Symlink(outside+"/fifo", path) },
		"device":          func(path string) error { return os.Symlink(os.DevNull, path) },
		"link, size zero": func(path string) error { return os.Symlink(outside+"/empty", path) },
		"loop":            func(path string) error { return os.Symlink(path, path) },
		"too large in total": func(path string) error {
			return errors.Join(os.WriteFile(path, nil, 0o600), os.Truncate(path, 512<<20))
		},
	} {
		for _, name := range []string{"epochs", "epochs/3.json", "epochs/rosters.bin", "epochs/removed.json",
			"epochs/former.toml", "cluster.toml", "cluster.toml.instead-of-0"} {
			dir := archive()
			path := filepath.Join(dir, name)
			must(0, errors.Join(os.RemoveAll(path), create(path)))
			wantRefusedArchive(t, name+": "+kind, dir)
		}
	}
}

// crowdedFS has one file too many in each directory.
type crowdedFS struct{ vfs.OS }

func (crowdedFS) ReadDir(string) ([]fs.DirEntry, error) { return make([]fs.DirEntry, 65537), nil }

func TestArchiveWithTooManyFiles(t *testing.T) {
	dir := t.TempDir()
	defer vfs.Mount(dir, crowdedFS{})()
	wantRefusedArchive(t, "65,537 files", dir)
}
