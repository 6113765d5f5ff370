package fsutil

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/primebft/prime/internal/sys/vfs"
)

// stagingDir is where the content of an existing directory is prepared, inside that directory.
const stagingDir = ".prime-new"

// LostFound belongs to the file system of a volume.
const LostFound = "lost+found"

// fillEmpty is NewFolder for a directory that exists. The lost+found of a new file system does not count as content,
// and neither does the staging directory of an interrupted call.
func fillEmpty(dir string, mode fs.FileMode, fill func(tmp string) error, allowed []string) error {
	d, err := vfs.Open(dir)
	if err != nil {
		return err
	}
	defer vfs.CloseLocked(d)
	if errors.Is(vfs.TryLock(d), syscall.EWOULDBLOCK) {
		return errTaken // another process is filling it
	}
	entries, err := vfs.ReadDir(dir)
	if err != nil {
		return err
	}
	entries = slices.DeleteFunc(entries, func(e fs.DirEntry) bool {
		return e.Name() == LostFound || slices.Contains(allowed, e.Name())
	})
	if slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() != stagingDir }) {
		if slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() == stagingDir }) {
			return &Fault{"its creation was interrupted", "remove its content, including " + stagingDir + ", and try again"}
		}
		return errTaken
	}
	tmp := filepath.Join(dir, stagingDir)
	if err := errors.Join(vfs.RemoveAll(tmp), vfs.Mkdir(tmp, 0o700|mode&vfs.KeepOwner)); err != nil {
		return &Fault{"it cannot be written: " + Reason(err), "correct --dir or its permissions"}
	}
	defer vfs.RemoveAll(tmp)
	if err := fill(tmp); err != nil {
		return err
	}
	if err := moveEntries(tmp, dir); err != nil {
		return err
	}
	_ = d.Chmod(mode &^ vfs.KeepOwner) // a volume may belong to another user; private files have their own mode
	return errors.Join(vfs.Remove(tmp), d.Sync())
}

// DiscardFolder undoes NewFolder. It leaves a mount point and its lost+found in place.
func DiscardFolder(dir string) error {
	entries, err := vfs.ReadDir(dir)
	for _, e := range entries {
		if e.Name() != LostFound {
			err = errors.Join(err, vfs.RemoveAll(filepath.Join(dir, e.Name())))
		}
	}
	if info, err := vfs.Lstat(dir); err == nil && info.IsDir() {
		_ = vfs.Remove(dir) // fails for a volume, which is empty again
	}
	return err
}

// moveEntries moves all entries of one directory into another. If that fails, it removes those that it has moved.
func moveEntries(from, to string) error {
	entries, err := vfs.ReadDir(from)
	if err != nil {
		return err
	}
	for i, e := range entries {
		if err := vfs.Rename(filepath.Join(from, e.Name()), filepath.Join(to, e.Name())); err != nil {
			for _, moved := range entries[:i] {
				err = errors.Join(err, vfs.RemoveAll(filepath.Join(to, moved.Name())))
			}
			return err
		}
	}
	return nil
}

// RestoreKeyModes gives the private keys in dir mode 0600 again after a recursive chmod g+rw, which Kubernetes applies
// to a volume for fsGroup at every mount. It returns the files that it has changed. Links, files of other users, and
// keys that are exposed in any other way are left as they are, so that reading them still fails.
func RestoreKeyModes(dir string) (restored []string) {
	if info, err := vfs.Stat(dir); err != nil || info.Mode().Perm()&0o070 != 0o070 {
		return nil
	}
	entries, _ := vfs.ReadDir(dir) // the caller reports a directory that cannot be read
	for _, e := range entries {
		if path := filepath.Join(dir, e.Name()); filepath.Ext(path) == ".key" && restoreKeyMode(path) {
			restored = append(restored, path)
		}
	}
	return restored
}

// restoreKeyMode works on a descriptor, because the group can replace the file with a link at any time.
func restoreKeyMode(path string) bool {
	f, err := vfs.OpenWith(path, os.O_RDONLY|syscall.O_NOFOLLOW|syscall.O_NONBLOCK, 0)
	if err != nil {
		return false
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil || info.Mode() != 0o660 {
		return false
	}
	s, ok := info.Sys().(*syscall.Stat_t)
	return ok && int(s.Uid) == os.Geteuid() && f.Chmod(0o600) == nil
}
