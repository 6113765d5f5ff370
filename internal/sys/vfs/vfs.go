// Package vfs is the only way in which the library reaches files, so that tests can inject a fault at any of them.
//
// Its functions have the signatures and errors of package os. Each passes its path to the FS that is mounted over it.
// The default is the operating system, and only tests mount another. Intercept observes or fails the calls in a
// directory.
//
// A file system is mounted by path, and not passed as a parameter. Public functions such as config.Load take only
// paths, and one forgotten parameter would silently bypass the injected faults. A path does not identify its caller, so
// a test must close a killed replica before it starts the next. Code that needs a descriptor does not run in memory.
package vfs

import (
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
)

// FS is a file system. Its methods get the caller's whole path, and behave like the functions of this package.
type FS interface {
	// OpenFile returns an *os.File or a VirtualFile.
	OpenFile(path string, flag int, perm fs.FileMode) (File, error)
	Stat(path string) (fs.FileInfo, error)
	Lstat(path string) (fs.FileInfo, error)
	ReadDir(dir string) ([]fs.DirEntry, error)
	Mkdir(dir string, perm fs.FileMode) error
	Remove(path string) error
	Rename(from, to string) error
	Link(from, to string) error
	Symlink(target, path string) error
	Readlink(path string) (string, error)
	EvalSymlinks(path string) (string, error)
	Chmod(path string, mode fs.FileMode) error
	Space(dir string) (Capacity, error)
}

// File is an open file or directory. Its methods behave like those of os.File.
type File interface {
	io.ReadWriteSeeker
	io.ReaderAt
	io.WriterAt
	io.Closer
	Name() string
	Stat() (fs.FileInfo, error)
	Sync() error
	Truncate(size int64) error
	Chmod(mode fs.FileMode) error
	Chown(uid, gid int) error
}

// VirtualFile is a File without a descriptor. It implements the functions TryLock and Born itself.
type VirtualFile interface {
	File
	TryLock() error
	Born() (int64, error)
}

// Capacity describes the device that holds a directory.
type Capacity struct {
	Free     uint64 // bytes that this user may still write
	Volatile bool   // the device is memory, and is empty after a reboot
}

type mount struct {
	prefix string // absolute, with a final separator
	fs     FS
}

var (
	mounting sync.Mutex               // serializes changes of mounts
	mounts   atomic.Pointer[[]*mount] // the oldest first; nil if there are none
)

// Mount sends every call for dir and the paths below it to fsys, until unmount is called. The longest directory that
// matches is used, and the newest mount of that directory. Paths are compared without resolving symbolic links.
func Mount(dir string, fsys FS) (unmount func()) {
	m := &mount{prefixOf(dir), fsys}
	changeMounts(func(all []*mount) []*mount { return append(all, m) })
	return func() {
		changeMounts(func(all []*mount) []*mount {
			return slices.DeleteFunc(all, func(other *mount) bool { return other == m })
		})
	}
}

func changeMounts(change func([]*mount) []*mount) {
	mounting.Lock()
	defer mounting.Unlock()
	var all []*mount
	if old := mounts.Load(); old != nil {
		all = slices.Clone(*old)
	}
	if all = change(all); len(all) == 0 {
		mounts.Store(nil)
		return
	}
	mounts.Store(&all)
}

func prefixOf(path string) string {
	if abs, err := filepath.Abs(path); err == nil {
		path = abs
	}
	return strings.TrimSuffix(path, string(os.PathSeparator)) + string(os.PathSeparator)
}

// For returns the file system that holds a path.
func For(path string) FS {
	all := mounts.Load()
	if all == nil {
		return OS{}
	}
	path = prefixOf(path)
	best := mount{fs: OS{}}
	for _, m := range *all {
		if len(m.prefix) >= len(best.prefix) && strings.HasPrefix(path, m.prefix) {
			best = *m
		}
	}
	return best.fs
}

// native reports whether a path goes directly to the operating system.
func native(path string) bool {
	_, ok := For(path).(OS)
	return ok
}

// SegmentBytes returns the size of log segments in dir. That is standard, unless the file system has a method
// SegmentSize: small segments let a short test fill, recycle and delete them.
func SegmentBytes(dir string, standard int64) int64 {
	if s, ok := beneath(For(dir)).(interface{ SegmentSize() int64 }); ok && s.SegmentSize() > 0 {
		return s.SegmentSize()
	}
	return standard
}
