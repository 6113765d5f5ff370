package vfs

import (
	"errors"
	"io/fs"
	"os"
)

// Kind classifies file operations.
type Kind string

// The kinds of operations. Close and Seek have none: they are never intercepted.
const (
	KindOpen     Kind = "open"
	KindCreate   Kind = "create" // an open that may create or truncate
	KindRead     Kind = "read"
	KindWrite    Kind = "write"
	KindTruncate Kind = "truncate"
	KindSync     Kind = "sync"
	KindStat     Kind = "stat"
	KindList     Kind = "list"
	KindMkdir    Kind = "mkdir"
	KindRemove   Kind = "remove"
	KindRename   Kind = "rename"
	KindLink     Kind = "link"
	KindChmod    Kind = "chmod" // or chown
	KindLock     Kind = "lock"
	KindSpace    Kind = "space"
)

// Mutates reports whether the operation can change what a restart finds.
func (k Kind) Mutates() bool {
	switch k {
	case KindOpen, KindRead, KindStat, KindList, KindLock, KindSpace:
		return false
	}
	return true
}

// Allocates reports whether the operation can fail for lack of space.
func (k Kind) Allocates() bool { return k.Mutates() && k != KindRemove && k != KindChmod }

// OpenKind classifies a call of OpenFile.
func OpenKind(flag int) Kind {
	if flag&(os.O_CREATE|os.O_TRUNC) != 0 {
		return KindCreate
	}
	return KindOpen
}

// Op is a file operation.
type Op struct {
	Kind Kind
	Path string // as the caller spelled it; for a rename or link, the new name
}

// Hook runs before an operation, on the caller's goroutine. An error fails the operation. Otherwise done, unless it is
// nil, runs after the operation.
type Hook func(Op) (done func(), err error)

// Intercept passes every operation in and below dir through a hook, until stop is called. A file that is opened
// meanwhile keeps the hook until it is closed.
func Intercept(dir string, hook Hook) (stop func()) { return Mount(dir, &hookedFS{For(dir), hook}) }

func (h Hook) do(kind Kind, path string, call func() error) error {
	done, err := h(Op{kind, path})
	if err != nil {
		return &fs.PathError{Op: string(kind), Path: path, Err: err}
	}
	if done != nil {
		defer done()
	}
	return call()
}

func get[T any](h Hook, kind Kind, path string, call func() (T, error)) (result T, err error) {
	err = h.do(kind, path, func() (err error) {
		result, err = call()
		return err
	})
	return result, err
}

// Control runs call as one operation on f, for system calls that File lacks. call gets the file beneath all hooks,
// which is an *os.File or, in tests, a VirtualFile.
func Control(f File, kind Kind, call func(File) error) error {
	if h, ok := f.(*hookedFile); ok {
		return h.hook.do(kind, h.Name(), func() error { return Control(h.File, kind, call) })
	}
	return call(f)
}

// beneath returns the file system beneath all hooks.
func beneath(fsys FS) FS {
	if h, ok := fsys.(*hookedFS); ok {
		return beneath(h.inner)
	}
	return fsys
}

// removeNative runs os.RemoveAll as one operation. That is safe against links that are swapped in meanwhile.
func removeNative(fsys FS, path string) error {
	if h, ok := fsys.(*hookedFS); ok {
		return h.hook.do(KindRemove, path, func() error { return removeNative(h.inner, path) })
	}
	if err := change(path, os.RemoveAll); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

type hookedFS struct {
	inner FS
	hook  Hook
}

func (h *hookedFS) OpenFile(path string, flag int, perm fs.FileMode) (File, error) {
	f, err := get(h.hook, OpenKind(flag), path, func() (File, error) { return h.inner.OpenFile(path, flag, perm) })
	if err != nil {
		return nil, err
	}
	return &hookedFile{f, h.hook}, nil
}

func (h *hookedFS) Stat(path string) (fs.FileInfo, error) {
	return get(h.hook, KindStat, path, func() (fs.FileInfo, error) { return h.inner.Stat(path) })
}

func (h *hookedFS) Lstat(path string) (fs.FileInfo, error) {
	return get(h.hook, KindStat, path, func() (fs.FileInfo, error) { return h.inner.Lstat(path) })
}

func (h *hookedFS) ReadDir(dir string) ([]fs.DirEntry, error) {
	return get(h.hook, KindList, dir, func() ([]fs.DirEntry, error) { return h.inner.ReadDir(dir) })
}

func (h *hookedFS) Mkdir(dir string, perm fs.FileMode) error {
	return h.hook.do(KindMkdir, dir, func() error { return h.inner.Mkdir(dir, perm) })
}

func (h *hookedFS) Remove(path string) error {
	return h.hook.do(KindRemove, path, func() error { return h.inner.Remove(path) })
}

func (h *hookedFS) Rename(from, to string) error {
	return h.hook.do(KindRename, to, func() error { return h.inner.Rename(from, to) })
}

func (h *hookedFS) Link(from, to string) error {
	return h.hook.do(KindLink, to, func() error { return h.inner.Link(from, to) })
}

func (h *hookedFS) Symlink(target, path string) error {
	return h.hook.do(KindLink, path, func() error { return h.inner.Symlink(target, path) })
}

func (h *hookedFS) Readlink(path string) (string, error) {
	return get(h.hook, KindStat, path, func() (string, error) { return h.inner.Readlink(path) })
}

func (h *hookedFS) EvalSymlinks(path string) (string, error) {
	return get(h.hook, KindStat, path, func() (string, error) { return h.inner.EvalSymlinks(path) })
}

func (h *hookedFS) Chmod(path string, mode fs.FileMode) error {
	return h.hook.do(KindChmod, path, func() error { return h.inner.Chmod(path, mode) })
}

func (h *hookedFS) Space(dir string) (Capacity, error) {
	return get(h.hook, KindSpace, dir, func() (Capacity, error) { return h.inner.Space(dir) })
}

type hookedFile struct {
	File
	hook Hook
}

func (h *hookedFile) Read(b []byte) (int, error) {
	return get(h.hook, KindRead, h.Name(), func() (int, error) { return h.File.Read(b) })
}

func (h *hookedFile) ReadAt(b []byte, offset int64) (int, error) {
	return get(h.hook, KindRead, h.Name(), func() (int, error) { return h.File.ReadAt(b, offset) })
}

func (h *hookedFile) Write(b []byte) (int, error) {
	return get(h.hook, KindWrite, h.Name(), func() (int, error) { return h.File.Write(b) })
}

func (h *hookedFile) WriteAt(b []byte, offset int64) (int, error) {
	return get(h.hook, KindWrite, h.Name(), func() (int, error) { return h.File.WriteAt(b, offset) })
}

func (h *hookedFile) Stat() (fs.FileInfo, error) {
	return get(h.hook, KindStat, h.Name(), func() (fs.FileInfo, error) { return h.File.Stat() })
}

func (h *hookedFile) Truncate(size int64) error {
	return h.hook.do(KindTruncate, h.Name(), func() error { return h.File.Truncate(size) })
}

func (h *hookedFile) Chmod(mode fs.FileMode) error {
	return h.hook.do(KindChmod, h.Name(), func() error { return h.File.Chmod(mode) })
}

func (h *hookedFile) Chown(uid, gid int) error {
	return h.hook.do(KindChmod, h.Name(), func() error { return h.File.Chown(uid, gid) })
}

func (h *hookedFile) Sync() error { return h.hook.do(KindSync, h.Name(), h.File.Sync) }
