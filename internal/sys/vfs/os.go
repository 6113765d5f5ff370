package vfs

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// OS is the operating system's file system. On Linux, a file or directory that root creates in another user's directory
// belongs to that user, unless it has KeepOwner. Root follows that user's links only to files that the user can access.
type OS struct {
	// SegmentBytes is the size of log segments; 0 is the product's default. Only tests mount an OS that sets it.
	SegmentBytes int64
}

// SegmentSize is called by [SegmentBytes].
func (o OS) SegmentSize() int64 { return o.SegmentBytes }

// UseSmallSegments gives the logs in and below dir segments of 1 MiB, until restore is called. Zero-filling and reading
// segments of the default size takes a quarter of a short test's CPU time. It has no effect on a mounted directory.
func UseSmallSegments(dir string) (restore func()) {
	if !native(dir) {
		return func() {}
	}
	return Mount(dir, OS{SegmentBytes: 1 << 20})
}

// KeepOwner is added to the permissions of a new file or directory that must stay with root in another user's directory.
// It is for everything private that a service does not need itself, such as the keys of operators and clients. The
// directory cannot decide this: its owner can make it look like a replica's.
const KeepOwner = fs.ModeExclusive

// ErrOwner is wrapped by a permission error for a file of another user.
var ErrOwner = errors.New("run as that user, or correct the owner with chown -R")

// explainOwner adds the owner and a remedy to a permission error.
func explainOwner(err error) error {
	if p, ok := errors.AsType[*fs.PathError](err); ok && p.Err == syscall.EACCES {
		if info, err := os.Lstat(p.Path); err == nil && int(info.Sys().(*syscall.Stat_t).Uid) != os.Geteuid() {
			p.Err = fmt.Errorf("%w: it belongs to user %d; %w", p.Err, info.Sys().(*syscall.Stat_t).Uid, ErrOwner)
		}
	}
	return err
}

// OpenOS is OS.OpenFile for a program that needs an *os.File.
func OpenOS(path string, flag int, perm fs.FileMode) (*os.File, error) {
	f, err := openFile(path, flag, perm)
	return f, explainOwner(err)
}

// OpenFile implements FS.
func (OS) OpenFile(path string, flag int, perm fs.FileMode) (File, error) {
	f, err := OpenOS(path, flag, perm)
	if err != nil {
		return nil, err
	}
	return f, nil
}

// Stat implements FS.
func (OS) Stat(path string) (fs.FileInfo, error) { return os.Stat(path) }

// Lstat implements FS.
func (OS) Lstat(path string) (fs.FileInfo, error) { return os.Lstat(path) }

// ReadDir implements FS.
func (OS) ReadDir(dir string) ([]fs.DirEntry, error) {
	entries, err := os.ReadDir(dir)
	return entries, explainOwner(err)
}

// Mkdir implements FS.
func (OS) Mkdir(dir string, perm fs.FileMode) error {
	err := change(dir, func(dir string) error { return os.Mkdir(dir, perm) })
	if err == nil && perm&KeepOwner == 0 {
		Give(dir)
	}
	return err
}

// Remove implements FS.
func (OS) Remove(path string) error { return change(path, os.Remove) }

// Rename implements FS.
func (OS) Rename(from, to string) error { return changeBoth(from, to, os.Rename) }

// Link implements FS.
func (OS) Link(from, to string) error { return changeBoth(from, to, os.Link) }

func changeBoth(from, to string, call func(from, to string) error) error {
	return change(from, func(from string) error { return change(to, func(to string) error { return call(from, to) }) })
}

// Symlink implements FS.
func (OS) Symlink(target, path string) error {
	err := change(path, func(path string) error { return os.Symlink(target, path) })
	if err == nil {
		Give(path)
	}
	return err
}

// Readlink implements FS.
func (OS) Readlink(path string) (string, error) { return os.Readlink(path) }

// EvalSymlinks implements FS.
func (OS) EvalSymlinks(path string) (string, error) { return filepath.EvalSymlinks(path) }

// Chmod implements FS.
func (OS) Chmod(path string, mode fs.FileMode) error { return chmod(path, mode) }
