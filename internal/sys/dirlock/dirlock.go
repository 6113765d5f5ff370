// Package dirlock lets one process at a time use a directory, and replaces files there atomically.
package dirlock

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/vfs"
)

// The names of the files in a replica's folder.
const (
	MarkerFile = "started"
	LockFile   = "lock"
)

var (
	// ErrUsed says that a replica has run in the folder before.
	ErrUsed = errors.New("data directory has been used before")
	// ErrInUse says that another process holds the folder.
	ErrInUse = errors.New("data directory in use")
)

// TempSuffix follows the name of a file, with a number, while its replacement is being written.
const TempSuffix = ".tmp"

// Folder is a directory that this process has locked.
type Folder struct {
	dir  string
	lock vfs.File
}

// Lock is LockReplica for any other user of a directory. It returns ErrUsed if a replica has run there.
func Lock(dir string) (*Folder, error) {
	f, err := LockReplica(dir)
	if err != nil {
		return nil, err
	}
	used, err := vfs.Exists(filepath.Join(dir, MarkerFile))
	if used {
		err = fmt.Errorf("%w: a replica was started in %s; use another directory", ErrUsed, dir)
	}
	if err != nil {
		return nil, errors.Join(err, f.Release())
	}
	return f, nil
}

// Aside does something in a folder in which no replica runs, and keeps others from starting meanwhile. It returns
// ErrInUse where one does.
func Aside(dir string, do func() error) error {
	f, err := LockReplica(dir)
	if err != nil {
		return err
	}
	return errors.Join(do(), f.Release())
}

// LockReplica locks a directory until Release. It returns ErrInUse, with the process ID, if it is locked already.
func LockReplica(dir string) (*Folder, error) {
	lock, err := vfs.OpenWith(filepath.Join(dir, LockFile), os.O_RDWR|os.O_CREATE, 0o600)
	if errors.Is(err, vfs.ErrOwner) {
		return nil, fmt.Errorf("cannot lock the data directory: %w", err)
	} else if err != nil {
		return nil, fmt.Errorf("cannot lock the data directory: %w; pass --dir a directory that exists and is writable", err)
	}
	f := &Folder{dir: dir, lock: lock}
	if err := vfs.TryLock(lock); err != nil {
		defer lock.Close()
		if errors.Is(err, syscall.EWOULDBLOCK) {
			return nil, fmt.Errorf("%w: %s is locked by %s; stop it first", ErrInUse, dir, holder(lock))
		}
		return nil, fmt.Errorf("cannot lock %s: %w; the data directory must be on a file system that supports file locks",
			lock.Name(), err)
	}
	if err := writePID(lock); err != nil {
		f.Release()
		return nil, fmt.Errorf("cannot write %s: %w", lock.Name(), err)
	}
	return f, nil
}

// Write puts a file into the folder whole or not at all, and returns when it would survive a loss of power.
func (f *Folder) Write(name string, b []byte) error {
	return f.WriteStamped(name, func(int64) ([]byte, error) { return b, nil })
}

// WriteStamped is Write for a file that may say when it was made.
func (f *Folder) WriteStamped(name string, content func(made int64) ([]byte, error)) (err error) {
	temp, err := vfs.CreateTemp(f.dir, name+TempSuffix+"*")
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			temp.Close()
			vfs.Remove(temp.Name())
		}
	}()
	made, err := vfs.Born(temp)
	if err != nil {
		return err
	}
	b, err := content(made)
	if err != nil {
		return err
	}
	if _, err = temp.Write(b); err != nil {
		return err
	}
	if err = temp.Sync(); err != nil {
		return err
	}
	if err = temp.Close(); err != nil {
		return err
	}
	if err = fsutil.Move(temp.Name(), filepath.Join(f.dir, name)); err != nil {
		return err
	}
	return fsutil.SyncFolder(f.dir)
}

// Release gives the folder back. The lock file stays: removing it would let two processes lock two files of
// one name.
func (f *Folder) Release() error {
	return vfs.CloseLocked(f.lock)
}

// writePID leaves this process's id for whoever finds the folder locked.
func writePID(lock vfs.File) error {
	if err := lock.Truncate(0); err != nil {
		return err
	}
	_, err := lock.WriteAt([]byte(strconv.Itoa(os.Getpid())+"\n"), 0)
	return err
}

// holder names the process that wrote the lock file, for people.
func holder(lock vfs.File) string {
	b := make([]byte, 32)
	n, _ := lock.ReadAt(b, 0)
	pid, err := strconv.Atoi(strings.TrimSpace(string(b[:n])))
	here, known := lockers(lock)
	switch {
	case known && len(here) == 0:
		return "a process in another container, or on another machine"
	case len(here) == 1:
		pid = here[0]
	case err != nil || known && !slices.Contains(here, pid):
		return "another process"
	}
	return "process " + strconv.Itoa(pid)
}
