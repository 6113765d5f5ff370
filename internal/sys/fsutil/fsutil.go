// Package fsutil makes files and folders that are there whole, also after the machine has lost its power, or
// not at all.
package fsutil

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/primebft/prime/internal/sys/vfs"
)

// WriteNew writes a new file. It never replaces one: then the error is fs.ErrExist.
func WriteNew(path string, data []byte, mode fs.FileMode) error {
	f, err := vfs.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	err = errors.Join(err, f.Sync(), f.Close())
	if err != nil {
		vfs.Remove(path)
	}
	return err
}

// Replace gives a file another text, or leaves it as it is.
func Replace(path string, data []byte) error {
	next, err := vfs.Create(path + ".new")
	if err != nil {
		return err
	}
	_, err = next.Write(data)
	if err = errors.Join(err, next.Sync(), next.Close()); err != nil {
		return errors.Join(err, vfs.Remove(next.Name()))
	}
	return errors.Join(Move(next.Name(), path), SyncFolder(filepath.Dir(path)))
}

// SyncFolder makes the names in a folder durable.
func SyncFolder(dir string) error {
	f, err := vfs.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// Fault is why a folder cannot be made. Remedy is empty if it exists: its maker knows what to do.
type Fault struct{ What, Remedy string }

func (f *Fault) Error() string { return f.What }

// errTaken refuses a directory that has content.
var errTaken = &Fault{What: "it exists already, and was left unchanged"}

// NewFolder makes dir with what fill puts into it, or leaves everything as it was: the folder is built beside
// its place and moved there in one step. A directory that exists is filled in place if it is empty, because it may be
// a mount point, and is refused otherwise.
func NewFolder(dir string, mode fs.FileMode, fill func(tmp string) error) error {
	dir = filepath.Clean(dir)
	if _, err := vfs.ReadDir(dir); err == nil {
		return fillEmpty(dir, mode, fill)
	} else if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	parent := filepath.Dir(dir)
	if err := vfs.MkdirAll(parent, 0o755); err != nil {
		return &Fault{"its parent directory cannot be created: " + Reason(err), "correct --dir"}
	}
	tmp, err := vfs.MkdirTemp(parent, "."+filepath.Base(dir)+".new-")
	if err != nil {
		return &Fault{"it cannot be created: " + Reason(err), "correct --dir or its parent's permissions"}
	}
	defer vfs.RemoveAll(tmp)
	if err := errors.Join(fill(tmp), vfs.Chmod(tmp, mode), SyncFolder(tmp)); err != nil {
		return err
	}
	if err := vfs.Rename(tmp, dir); err != nil {
		if _, statErr := vfs.Lstat(dir); statErr == nil {
			return errTaken
		}
		return fmt.Errorf("%s: %w", dir, err)
	}
	return SyncFolder(parent)
}

// Reason is an error of the file system without the path, which the message has already.
func Reason(err error) string {
	if path, ok := errors.AsType[*fs.PathError](err); ok {
		return path.Err.Error()
	}
	return err.Error()
}
