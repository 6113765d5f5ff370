package vfs

import (
	"errors"
	"io/fs"
	"os"
	"syscall"
)

// OpenWith is os.OpenFile. It must not have that name: the module sqlite of 1.9.0 calls vfs.OpenFile, and would diverge
// under rules 9 if it compiled with this engine.
func OpenWith(path string, flag int, perm fs.FileMode) (File, error) {
	return For(path).OpenFile(path, flag, perm)
}

// Open is os.Open.
func Open(path string) (File, error) { return OpenWith(path, os.O_RDONLY, 0) }

// Create is os.Create.
func Create(path string) (File, error) {
	return OpenWith(path, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o666)
}

// Stat is os.Stat.
func Stat(path string) (fs.FileInfo, error) { return For(path).Stat(path) }

// Lstat is os.Lstat.
func Lstat(path string) (fs.FileInfo, error) { return For(path).Lstat(path) }

// ReadDir is os.ReadDir.
func ReadDir(dir string) ([]fs.DirEntry, error) { return For(dir).ReadDir(dir) }

// Mkdir is os.Mkdir.
func Mkdir(dir string, perm fs.FileMode) error { return For(dir).Mkdir(dir, perm) }

// Remove is os.Remove.
func Remove(path string) error { return For(path).Remove(path) }

// Rename is os.Rename.
func Rename(from, to string) error { return For(to).Rename(from, to) }

// Link is os.Link.
func Link(from, to string) error { return For(to).Link(from, to) }

// Symlink is os.Symlink.
func Symlink(target, path string) error { return For(path).Symlink(target, path) }

// Readlink is os.Readlink.
func Readlink(path string) (string, error) { return For(path).Readlink(path) }

// EvalSymlinks is filepath.EvalSymlinks.
func EvalSymlinks(path string) (string, error) { return For(path).EvalSymlinks(path) }

// Chmod is os.Chmod.
func Chmod(path string, mode fs.FileMode) error { return For(path).Chmod(path, mode) }

// Space describes the device of a directory. It fails if the directory is not writable.
func Space(dir string) (Capacity, error) { return For(dir).Space(dir) }

// Exists reports whether a path names a file, a directory or a link. With an error, the answer is unknown.
func Exists(path string) (bool, error) {
	_, err := Lstat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

// SameFile is os.SameFile.
func SameFile(a, b fs.FileInfo) bool {
	x, okX := a.Sys().(*syscall.Stat_t)
	y, okY := b.Sys().(*syscall.Stat_t)
	return okX && okY && x.Dev == y.Dev && x.Ino == y.Ino
}

// DifferentMounts reports whether two directories are known to be in different mounts, even of one file system.
func DifferentMounts(a, b string) bool {
	_, system := beneath(For(a)).(OS)
	return system && differentMounts(a, b)
}

// TryLock takes an exclusive lock, which ends when the file is closed or the process ends. It returns
// syscall.EWOULDBLOCK if the lock is held.
func TryLock(f File) error { return Control(f, KindLock, tryLock) }

func tryLock(f File) error {
	if v, ok := f.(VirtualFile); ok {
		return v.TryLock()
	}
	for {
		err := syscall.Flock(int(f.(*os.File).Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
		if !errors.Is(err, syscall.EINTR) {
			return err
		}
	}
}

// CloseLocked releases the lock of TryLock, and closes the file. Closing alone is not enough while another goroutine
// starts a process, because the child shares the lock until it calls exec.
func CloseLocked(f File) error {
	unlock(f)
	return f.Close()
}

func unlock(f File) {
	switch f := f.(type) {
	case *hookedFile:
		unlock(f.File)
	case *os.File:
		_ = syscall.Flock(int(f.Fd()), syscall.LOCK_UN) // if this fails, the lock ends with its last descriptor
	}
}

// Born returns a file's birth time in nanoseconds since 1970, or 0 if the system does not report birth times. Writing
// and renaming do not change it, and a copy cannot preserve it.
func Born(f File) (at int64, err error) {
	err = Control(f, KindStat, func(f File) (err error) {
		if v, ok := f.(VirtualFile); ok {
			at, err = v.Born()
		} else {
			at, err = born(f.(*os.File))
		}
		return err
	})
	return at, err
}
