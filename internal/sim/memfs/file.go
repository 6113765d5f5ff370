package memfs

import (
	"cmp"
	"io"
	"io/fs"
	"maps"
	"os"
	"slices"
	"syscall"

	"github.com/primebft/prime/internal/sys/vfs"
)

// file is an open file or directory.
type file struct {
	fs   *FS
	node *inode
	path string
	flag int

	offset int64 // guarded by fs.mu, like ended
	ended  error // fs.ErrClosed or ErrDown
}

var _ vfs.VirtualFile = (*file)(nil)

// admit is FS.admit for an operation that makes the file at least end bytes long.
func (f *file) admit(kind vfs.Kind, end int64) error {
	if f.ended != nil {
		return f.ended
	}
	err := f.fs.admit(Op{Kind: kind, Path: f.path, Grows: end > f.node.data.size})
	return cmp.Or(f.ended, err)
}

// do runs an operation that has no effect if it is not admitted.
func (f *file) do(kind vfs.Kind, end int64, run func() error) error {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	err := f.admit(kind, end)
	if err == nil {
		err = run()
	}
	return pathError(kind, f.path, err)
}

func (f *file) writable() bool { return f.flag&(os.O_WRONLY|os.O_RDWR) != 0 }

func (f *file) Name() string { return f.path }

func (f *file) Read(b []byte) (int, error) { return f.read(b, &f.offset, min(1, len(b))) }

func (f *file) ReadAt(b []byte, offset int64) (int, error) { return f.read(b, &offset, len(b)) }

// read advances offset, and returns io.EOF if it gets fewer than least bytes.
func (f *file) read(b []byte, offset *int64, least int) (n int, err error) {
	err = f.do(vfs.KindRead, 0, func() error {
		switch {
		case f.node.mode.IsDir():
			return syscall.EISDIR
		case f.flag&os.O_WRONLY != 0:
			return syscall.EBADF
		case *offset < 0:
			return syscall.EINVAL
		}
		n = f.node.data.read(b, *offset)
		*offset += int64(n)
		return nil
	})
	if err == nil && n < least {
		err = io.EOF
	}
	return n, err
}

func (f *file) Write(b []byte) (int, error) { return f.write(b, &f.offset) }

func (f *file) WriteAt(b []byte, offset int64) (int, error) { return f.write(b, &offset) }

func (f *file) write(b []byte, offset *int64) (int, error) {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	if !f.writable() || *offset < 0 {
		return 0, pathError(vfs.KindWrite, f.path, syscall.EBADF)
	}
	start := offset
	if f.flag&os.O_APPEND != 0 {
		start = &f.node.data.size
	}
	err := f.admit(vfs.KindWrite, *start+int64(len(b)))
	if f.ended != nil {
		return 0, pathError(vfs.KindWrite, f.path, err)
	}
	if err != nil {
		b = b[:len(b)/2]
	}
	at := *start
	f.node.write(b, at)
	*offset = at + int64(len(b))
	return len(b), pathError(vfs.KindWrite, f.path, err)
}

func (f *file) Seek(offset int64, whence int) (int64, error) {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	switch whence {
	case io.SeekCurrent:
		offset += f.offset
	case io.SeekEnd:
		offset += f.node.data.size
	}
	if f.ended != nil || offset < 0 {
		return 0, pathError("seek", f.path, cmp.Or[error](f.ended, syscall.EINVAL))
	}
	f.offset = offset
	return offset, nil
}

func (f *file) Sync() error {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	err := f.admit(vfs.KindSync, 0)
	switch {
	case f.ended != nil:
	case err != nil:
		if f.fs.weak {
			f.node.lost, f.node.stale = slices.AppendSeq(f.node.lost, maps.Keys(f.node.dirty)), f.node.mode.IsDir()
		}
		clear(f.node.dirty)
	case f.node.stale:
	case f.node.mode.IsDir():
		f.fs.commit(func(e edit) bool { return e.dir == f.node })
	default:
		f.node.sync()
	}
	return pathError(vfs.KindSync, f.path, err)
}

func (f *file) Truncate(size int64) error {
	return f.do(vfs.KindTruncate, size, func() error {
		if !f.writable() || size < 0 {
			return syscall.EINVAL
		}
		f.node.truncate(size)
		return nil
	})
}

func (f *file) Stat() (info fs.FileInfo, err error) {
	err = f.do(vfs.KindStat, 0, func() error {
		info = f.node.info(f.path)
		return nil
	})
	return info, err
}

func (f *file) Born() (at int64, err error) {
	err = f.do(vfs.KindStat, 0, func() error {
		at = f.node.number
		return nil
	})
	return at, err
}

func (f *file) Chmod(mode fs.FileMode) error {
	return f.do(vfs.KindChmod, 0, func() error {
		f.node.mode = f.node.mode.Type() | mode.Perm()
		return nil
	})
}

// Chown accepts only the process's user and group, which own every file.
func (f *file) Chown(uid, gid int) error {
	return f.do(vfs.KindChmod, 0, func() error {
		if uid != -1 && uid != int(user) || gid != -1 && gid != int(group) {
			return syscall.EPERM
		}
		return nil
	})
}

func (f *file) TryLock() error {
	return f.do(vfs.KindLock, 0, func() error {
		if f.node.locker != nil && f.node.locker != f {
			return syscall.EWOULDBLOCK
		}
		f.node.locker = f
		return nil
	})
}

func (f *file) Close() error {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	if f.ended != nil {
		return pathError("close", f.path, f.ended)
	}
	f.release(fs.ErrClosed)
	return nil
}

func (f *file) release(why error) {
	f.ended = why
	delete(f.fs.open, f)
	if f.node.locker == f {
		f.node.locker = nil
	}
}
