package history

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"math"
	"path/filepath"
	"slices"
	"sync"

	"github.com/primebft/prime/internal/state/snapshot"
	"github.com/primebft/prime/storage/file"
)

// medium holds the bytes of a File.
type medium interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
	Sync() error
	cut(length int64) error
}

// diskFile is the medium of a replica.
type diskFile struct {
	file.LargeFile
	o Options
}

func (d diskFile) cut(length int64) error { return d.o.Disk.Cut(d.o.Path, length) }

// cachedBytes is how much of the end of the file stays in the page cache, which leaves time for the writeback.
const cachedBytes = 2 << 20

// evictor is a file that can drop a written range from the page cache.
type evictor interface{ Evict(offset, size int64) }

// WriteAt starts the writeback, so that a sync does not hold up the write-ahead log on the same disk. A history is
// rarely read, so its older pages are released: the kernel reuses them instead of filling the memory with them.
func (d diskFile) WriteAt(b []byte, offset int64) (int, error) {
	if e, ok := d.LargeFile.(evictor); ok && offset > cachedBytes {
		from := max(0, offset-3*cachedBytes) // again, because pages that were still being written have stayed
		e.Evict(from, offset-cachedBytes-from)
	}
	defer d.Begin(offset, int64(len(b)))
	return d.LargeFile.WriteAt(b, offset)
}

// openMedium opens a file whose name is durable. An empty one is created again, because an earlier attempt may have
// failed to sync the directory.
func openMedium(o Options) (medium, int64, error) {
	f, err := o.Disk.Open(o.Path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, 0, err
	}
	if large, ok := f.(file.LargeFile); err == nil && ok {
		length, err := large.Size()
		if err == nil && length > 0 {
			return diskFile{large, o}, length, nil
		}
		if err = errors.Join(err, f.Close()); err != nil {
			return nil, 0, err
		}
	}
	created, err := snapshot.Create(o.Disk, o.Path, 0)
	if err != nil {
		return nil, 0, err
	}
	if err := o.Disk.SyncDir(filepath.Dir(o.Path)); err != nil {
		return nil, 0, errors.Join(err, created.Close())
	}
	return diskFile{created, o}, 0, nil
}

// InMemory returns a File that needs no file system, for simulations. maxBytes is Options.MaxBytes.
func InMemory(maxBytes int64) *File {
	return newFile(Options{Path: "the history in memory", MaxBytes: maxBytes}, &memory{}, 0)
}

// AfterPowerLoss opens the synced part of a File that InMemory has returned.
func (f *File) AfterPowerLoss() (*File, error) {
	m, o := f.file.(*memory), f.o
	o.Through = math.MaxUint64
	again := newFile(o, &memory{bytes: slices.Clone(m.bytes[:m.synced])}, m.synced)
	return again, again.scan()
}

// memory is a medium that is only appended to.
type memory struct {
	mu     sync.Mutex
	bytes  []byte
	synced int64
}

func (m *memory) WriteAt(b []byte, offset int64) (int, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.bytes = append(m.bytes[:offset], b...)
	return len(b), nil
}

func (m *memory) ReadAt(b []byte, offset int64) (int, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return bytes.NewReader(m.bytes).ReadAt(b, offset)
}

func (*memory) Close() error { return nil }

func (m *memory) Sync() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.synced = int64(len(m.bytes))
	return nil
}

func (m *memory) cut(length int64) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.bytes, m.synced = m.bytes[:length], min(m.synced, length)
	return nil
}
