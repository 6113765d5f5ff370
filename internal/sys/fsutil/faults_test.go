package fsutil

import (
	"errors"
	"io/fs"
	"syscall"
	"testing"

	"github.com/primebft/prime/internal/sim/memfs"
	"github.com/primebft/prime/internal/sys/vfs"
)

func TestWriteNewIsAtomicAndDurable(t *testing.T) {
	for _, fault := range []func(*memfs.FS) error{memfs.EIO, memfs.Killed} {
		memfs.New("/m").FailEach("/m", fault, func() error {
			return errors.Join(MakeDirs("/m/a/b", 0o700), WriteNew("/m/a/b/key", []byte("whole"), 0o600))
		}, func(m *memfs.FS, op memfs.Op, err error) {
			for range 2 {
				if got := m.Bytes("/m/a/b/key"); string(got) != "whole" && (got != nil || err == nil || op.N == 0) {
					t.Errorf("fault at %+v: content %q, error %v", op, got, err)
				}
				m.PowerLoss(nil)
			}
		})
	}
}

func TestWriteNewWithoutHardLinks(t *testing.T) {
	m := memfs.New("/m")
	defer vfs.Mount("/m", m)()
	m.SetHook(func(op memfs.Op) error { return map[vfs.Kind]error{vfs.KindLink: syscall.EPERM}[op.Kind] })
	first, second := WriteNew("/m/f", []byte("1"), 0o600), WriteNew("/m/f", []byte("2"), 0o600)
	if first != nil || !errors.Is(second, fs.ErrExist) || string(m.Bytes("/m/f")) != "1" || len(m.Files()) != 1 {
		t.Error(first, second, m.Files())
	}
}

// TestStandInUnderErrors checks that no I/O error makes a reader see outdated settings, or creates a stand-in.
func TestStandInUnderErrors(t *testing.T) {
	const path = "/m/cluster.toml"
	m := memfs.New("/m")
	defer vfs.Mount("/m", m)()
	m.SetHook(func(op memfs.Op) error { return map[string]error{path: syscall.EBUSY}[op.To] })
	if err := errors.Join(vfs.WriteFile(path, []byte("mounted"), 0o600), Replace(path, []byte("newer"))); err != nil {
		t.Fatal(err)
	}
	var text []byte
	m.FailEach("/m", memfs.EIO, func() (err error) {
		text, err = Read(path)
		return err
	}, func(_ *memfs.FS, op memfs.Op, err error) {
		if !errors.Is(err, syscall.EIO) && string(text) != "newer" {
			t.Errorf("EIO at %+v: read %q, %v", op, text, err)
		}
	})
	m.FailEach("/m", memfs.EIO, func() error { return Replace(path, []byte("mounted")) },
		func(_ *memfs.FS, op memfs.Op, err error) {
			if other, ok := Instead(path); ok && err == nil {
				t.Errorf("EIO at %+v: Replace succeeded, but %s stands in", op, other)
			}
		})
}

func TestFailedReplaceLeavesNoFile(t *testing.T) {
	m := memfs.New("/m")
	defer vfs.Mount("/m", m)()
	m.SetHook(func(op memfs.Op) error { return map[vfs.Kind]error{vfs.KindRename: syscall.EIO}[op.Kind] })
	if err := Replace("/m/f", []byte("1")); !errors.Is(err, syscall.EIO) || len(m.Files()) != 0 {
		t.Error(err, m.Files())
	}
}
