package file

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/primebft/prime/internal/sys/vfs"
)

// Disk is the part of a file system that a replica keeps its memory on: its log, and its checkpoints. System is the
// real one. A disk that has only logs may have files that are no LargeFile.
type Disk interface {
	// MakeDir makes a folder, durably, unless it is there.
	MakeDir(dir string) error
	// List is the names of the files in a folder, ascending.
	List(dir string) ([]string, error)
	// Create makes a new file to write to; it is an error if there is one.
	Create(path string) (File, error)
	// Open opens a file to write to.
	Open(path string) (File, error)
	// Reserve makes a file of so many zeros, durably: writing over them later changes nothing but themselves, which makes a sync
	// several times cheaper. A file of that name is replaced.
	Reserve(path string, size int64) error
	// Rename gives a file another name, in place of a file that had it.
	Rename(from, to string) error
	// Read is what a file holds, in the memory of into if there is enough.
	Read(path string, into []byte) ([]byte, error)
	// Cut makes a file shorter, durably.
	Cut(path string, size int64) error
	// Remove removes a file. Who has it open may still use it.
	Remove(path string) error
	// SyncDir makes durable which files a folder has.
	SyncDir(dir string) error
}

// File is an open file.
type File interface {
	WriteAt(b []byte, offset int64) (int, error)
	// Sync returns when everything that was written is durable, and how long the file is.
	Sync() error
	Close() error
}

// PageFile is an open file that can be written past the memory of the operating system, which costs a log less.
type PageFile interface {
	File
	// Direct says that from now on only whole pages are written, from memory that begins where a page does.
	Direct()
}

// LargeFile is an open file that is read in parts, too: what a disk has to Create and Open for checkpoints.
type LargeFile interface {
	File
	io.ReaderAt
	// Size is its length, bytes.
	Size() (int64, error)
	// Allocate makes a new file so many bytes long, which read as zeros. It is an error if the disk has no room for
	// them.
	Allocate(size int64) error
	// Begin lets the system begin to write a part to the disk, without waiting: a hint.
	Begin(offset, size int64)
}

// System is the disk of the machine.
type System struct{}

// maxWhole is the size of the largest file that System reads whole, in bytes. A log streams a larger segment.
const maxWhole = 64 << 20

var _ Disk = System{}

// MakeDir implements Disk.
func (System) MakeDir(dir string) error {
	err := vfs.Mkdir(dir, 0o700)
	existed := errors.Is(err, fs.ErrExist)
	if err != nil && !existed {
		return err
	}
	// The process that created an existing directory may have been killed before this sync.
	err = System{}.SyncDir(filepath.Dir(filepath.Clean(dir)))
	if existed && (errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.EINVAL) || errors.Is(err, syscall.EROFS)) {
		return nil // an administrator has provided the directory, in a parent that this process cannot sync
	}
	return err
}

// List implements Disk.
func (System) List(dir string) ([]string, error) {
	entries, err := vfs.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	var names []string
	for _, e := range entries {
		if !e.IsDir() {
			names = append(names, e.Name())
		}
	}
	return names, nil
}

// Create implements Disk.
func (System) Create(path string) (File, error) {
	return opened(vfs.OpenWith(path, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600))
}

// Open implements Disk.
func (System) Open(path string) (File, error) { return opened(vfs.OpenWith(path, os.O_RDWR, 0)) }

// systemFile is a file whose Sync leaves out what nobody needs after a loss of power, such as when it was written.
type systemFile struct {
	vfs.File
	direct bool
}

var (
	_ LargeFile = (*systemFile)(nil)
	_ PageFile  = (*systemFile)(nil)
)

func opened(f vfs.File, err error) (File, error) {
	if err != nil {
		return nil, err
	}
	return &systemFile{File: f}, nil
}

// Direct implements PageFile.
func (f *systemFile) Direct() { f.setDirect(true) }

func (f *systemFile) setDirect(on bool) {
	_ = vfs.Control(f.File, vfs.KindRead, func(raw vfs.File) error { // writes are correct in both modes
		f.direct = setDirect(raw, on)
		return nil
	})
}

// WriteAt implements File.
func (f *systemFile) WriteAt(b []byte, offset int64) (int, error) {
	n, err := f.File.WriteAt(b, offset)
	if f.direct && errors.Is(err, syscall.EINVAL) { // this file system wants larger pages
		f.setDirect(false)
		return f.File.WriteAt(b, offset)
	}
	return n, err
}

// Sync implements File.
func (f *systemFile) Sync() error { return vfs.Control(f.File, vfs.KindSync, syncData) }

// Size implements LargeFile.
func (f *systemFile) Size() (int64, error) {
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}

// Allocate implements LargeFile.
func (f *systemFile) Allocate(size int64) error {
	return vfs.Control(f.File, vfs.KindTruncate, func(raw vfs.File) error { return allocate(raw, size) })
}

// Begin implements LargeFile.
func (f *systemFile) Begin(offset, size int64) {
	_ = vfs.Control(f.File, vfs.KindWrite, func(raw vfs.File) error { // only a hint
		writeOut(raw, offset, size)
		return nil
	})
}

// Evict drops a range from the page cache, except for pages that are not on the disk yet.
func (f *systemFile) Evict(offset, size int64) {
	_ = vfs.Control(f.File, vfs.KindWrite, func(raw vfs.File) error { // only a hint
		evict(raw, offset, size)
		return nil
	})
}

// reserveStep is how many zeros are synced at once, so that the syncs of others wait for few of them. Direct writes
// are synced too: they stay in the device's cache, which any other file's sync would have to flush.
const reserveStep = 1 << 20

// Reserve implements Disk.
func (System) Reserve(path string, size int64) error {
	opened, err := vfs.OpenWith(path, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	f := &systemFile{File: opened}
	f.Direct()
	zeros := aligned(int(min(size, reserveStep)))
	for at := int64(0); at < size && err == nil; at += reserveStep {
		if _, err = f.WriteAt(zeros[:min(size-at, reserveStep)], at); err == nil {
			err = f.Sync()
		}
	}
	return errors.Join(err, f.Close())
}

// Rename implements Disk.
func (System) Rename(from, to string) error { return vfs.Rename(from, to) }

// Read implements Disk.
func (System) Read(path string, into []byte) ([]byte, error) {
	f, err := vfs.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()
	content, err := vfs.ReadInto(into, f, maxWhole)
	if vfs.IsTooLarge(err) {
		err = fmt.Errorf("%w; restore the file, or run prime recover", err)
	}
	return content, err
}

// Cut implements Disk.
func (System) Cut(path string, size int64) error {
	f, err := vfs.OpenWith(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	return errors.Join(f.Truncate(size), f.Sync(), f.Close())
}

// Remove implements Disk.
func (System) Remove(path string) error { return vfs.Remove(path) }

// SyncDir implements Disk.
func (System) SyncDir(dir string) error {
	d, err := vfs.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// Clear removes a log from a folder of the machine's disk that stays, with whatever else is in it.
func Clear(dir string) error {
	names, err := System{}.List(dir)
	if err != nil {
		return err
	}
	for _, name := range names {
		if _, ok := segmentOf(name); ok || name == spareName {
			if err := vfs.Remove(filepath.Join(dir, name)); err != nil {
				return err
			}
		}
	}
	return System{}.SyncDir(dir)
}
