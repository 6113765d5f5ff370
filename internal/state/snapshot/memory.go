package snapshot

import (
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"sync"
	"syscall"

	"github.com/primebft/prime/storage/file"
)

// Memory is a disk in memory, for replicas that keep nothing over a restart and whose checkpoints are small. It is safe for
// concurrent use.
type Memory struct {
	mu    sync.Mutex
	room  int64 // bytes that still fit
	files map[string]*memoryFile
}

var _ file.Disk = (*Memory)(nil)

// NewMemory returns an empty disk with room for so many bytes.
func NewMemory(room int64) *Memory { return &Memory{room: room, files: map[string]*memoryFile{}} }

var _ file.LargeFile = (*memoryFile)(nil)

// extentSize is the unit in which a memoryFile grows, so that growing never copies more than that.
const extentSize = 256 << 10

// memoryFile is a file of a Memory.
type memoryFile struct {
	disk    *Memory
	extents [][]byte // of extentSize bytes each, except the last
	size    int64
	removed bool
}

// MakeDir implements file.Disk.
func (d *Memory) MakeDir(string) error { return nil }

// List implements file.Disk.
func (d *Memory) List(dir string) ([]string, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	var names []string
	for path := range d.files {
		if filepath.Dir(path) == filepath.Clean(dir) {
			names = append(names, filepath.Base(path))
		}
	}
	slices.Sort(names)
	return names, nil
}

// Create implements file.Disk.
func (d *Memory) Create(path string) (file.File, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.files[path] != nil {
		return nil, fs.ErrExist
	}
	f := &memoryFile{disk: d}
	d.files[path] = f
	return f, nil
}

// Reserve implements file.Disk.
func (d *Memory) Reserve(path string, size int64) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.forget(path)
	f := &memoryFile{disk: d}
	d.files[path] = f
	return f.cut(size)
}

// Read implements file.Disk.
func (d *Memory) Read(path string, into []byte) ([]byte, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if f := d.files[path]; f != nil {
		into = slices.Grow(into[:0], int(f.size))
		for _, extent := range f.extents {
			into = append(into, extent...)
		}
		return into, nil
	}
	return nil, fs.ErrNotExist
}

// Cut implements file.Disk.
func (d *Memory) Cut(path string, size int64) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if f := d.files[path]; f != nil {
		return f.cut(min(size, f.size))
	}
	return fs.ErrNotExist
}

// forget gives back the room of a file. The caller holds mu.
func (d *Memory) forget(path string) {
	if f := d.files[path]; f != nil {
		d.room += f.size
		f.removed = true
		delete(d.files, path)
	}
}

// Open implements file.Disk.
func (d *Memory) Open(path string) (file.File, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if f := d.files[path]; f != nil {
		return f, nil
	}
	return nil, fs.ErrNotExist
}

// Rename implements file.Disk.
func (d *Memory) Rename(from, to string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	f := d.files[from]
	if f == nil {
		return fs.ErrNotExist
	}
	if from != to {
		d.forget(to)
		delete(d.files, from)
		d.files[to] = f
	}
	return nil
}

// Remove implements file.Disk.
func (d *Memory) Remove(path string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.files[path] == nil {
		return fs.ErrNotExist
	}
	d.forget(path)
	return nil
}

// SyncDir implements file.Disk.
func (d *Memory) SyncDir(string) error { return nil }

// ReadAt implements io.ReaderAt.
func (f *memoryFile) ReadAt(b []byte, offset int64) (int, error) {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	n := 0
	for at := offset; n < len(b) && at < f.size; at = offset + int64(n) {
		n += copy(b[n:], f.from(at))
	}
	if n < len(b) || offset > f.size {
		return n, io.EOF
	}
	return n, nil
}

// WriteAt implements io.WriterAt.
func (f *memoryFile) WriteAt(b []byte, offset int64) (int, error) {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	if end := offset + int64(len(b)); end > f.size {
		if err := f.cut(end); err != nil {
			return 0, err
		}
	}
	for n := 0; n < len(b); {
		n += copy(f.from(offset+int64(n)), b[n:])
	}
	return len(b), nil
}

// from returns the bytes from an offset to the end of its extent. The caller holds the disk's mu.
func (f *memoryFile) from(offset int64) []byte {
	return f.extents[offset/extentSize][offset%extentSize:]
}

// cut gives a file another length. The caller holds the disk's mu.
func (f *memoryFile) cut(size int64) error {
	grow := size - f.size
	if grow > f.disk.room && !f.removed {
		return syscall.ENOSPC
	}
	if !f.removed {
		f.disk.room -= grow
	}
	count := int((size + extentSize - 1) / extentSize)
	f.extents, f.size = slices.Delete(f.extents, min(count, len(f.extents)), len(f.extents)), size
	for i := max(0, len(f.extents)-1); i < count; i++ {
		if i == len(f.extents) { // only the first extent grows gradually, because most files are small
			f.extents = append(f.extents, make([]byte, 0, min(i, 1)*extentSize))
		}
		length := int(min(extentSize, size-int64(i)*extentSize))
		f.extents[i] = append(f.extents[i], make([]byte, max(0, length-len(f.extents[i])))...)[:length]
	}
	return nil
}

// Allocate implements file.LargeFile.
func (f *memoryFile) Allocate(size int64) error {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	return f.cut(size)
}

// Size implements file.LargeFile.
func (f *memoryFile) Size() (int64, error) {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	return f.size, nil
}

// Begin implements file.LargeFile.
func (f *memoryFile) Begin(int64, int64) {}

// Sync implements file.File.
func (f *memoryFile) Sync() error { return nil }

// Close implements file.File.
func (f *memoryFile) Close() error { return nil }
