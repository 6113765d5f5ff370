package history

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"sync"
	"syscall"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/storage"
	"github.com/primebft/prime/storage/file"
)

// Options are what a File is made with.
type Options struct {
	Path     string
	Disk     file.Disk // nil: file.System
	MaxBytes int64     // that the history may have, with the records of earlier epochs; 0: there is no limit
}

// File is the history of the epoch that runs. Every record of that passes again when a replica starts, so the file is
// begun anew then, and nothing of it has to be durable. It is safe for concurrent use.
type File struct {
	o    Options
	file medium

	mu      sync.Mutex
	buffer  []byte
	written int64  // bytes that are in the file
	base    uint64 // records up to this ordinal are elsewhere
	before  int64  // bytes of those
	err     error  // of the disk, since which the history is not complete
}

// Create begins a file, in place of one of that name.
func Create(o Options) (*File, error) {
	if o.Disk == nil {
		o.Disk = file.System{}
	}
	if err := Remove(o); err != nil {
		return nil, err
	}
	f, err := o.Disk.Create(o.Path)
	if err != nil {
		return nil, explain(o.Path, err)
	}
	large, ok := f.(file.LargeFile)
	if !ok {
		err := fmt.Errorf("history: files of type %T are not supported: they must implement file.LargeFile", f)
		return nil, errors.Join(err, f.Close())
	}
	return &File{o: o, file: large, buffer: head()}, nil
}

// Remove removes the file, if it is there.
func Remove(o Options) error {
	if o.Disk == nil {
		o.Disk = file.System{}
	}
	if err := o.Disk.Remove(o.Path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return explain(o.Path, err)
	}
	return nil
}

// Follow says that the history goes on after others' records: those up to an ordinal, which take so many bytes, are
// elsewhere.
func (f *File) Follow(base uint64, before int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.base, f.before = base, before
}

// Base is the last ordinal whose records are elsewhere; 0 if all are here.
func (f *File) Base() uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.base
}

// Size is how many bytes the history has, with the records that are elsewhere.
func (f *File) Size() int64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.size()
}

func (f *File) size() int64 { return f.before + f.written + int64(len(f.buffer)) }

// Add appends records. storage.ErrFull if the disk or the limit has no room for them, or an error of the disk: the
// history is of no use any more then.
func (f *File) Add(batch []app.Record) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	for i := range batch {
		if f.err != nil {
			return f.err
		}
		if batch[i].Ordinal <= f.base {
			continue
		}
		f.buffer = batch[i].AppendCanonical(f.buffer)
		if most := f.o.MaxBytes; most > 0 && f.size() > most {
			f.err = fmt.Errorf("%w: %s and the history of earlier epochs are limited to %d bytes, and the application needs "+
				"all records to rebuild its state; raise storage.max_bytes in node.toml", storage.ErrFull, f.o.Path, most)
		} else if len(f.buffer) >= bufferSize {
			f.flush()
		}
	}
	return f.err
}

// flush writes what is in memory. The caller holds the lock.
func (f *File) flush() {
	if f.err != nil || len(f.buffer) == 0 {
		return
	}
	if _, err := f.file.WriteAt(f.buffer, f.written); err != nil {
		f.err = explain(f.o.Path, err)
		return
	}
	f.written += int64(len(f.buffer))
	f.buffer = f.buffer[:0]
}

// Records is a history of what has been added so far. It can be read while more is added.
func (f *File) Records() (io.Reader, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.flush()
	return io.NewSectionReader(f.file, 0, f.written), f.err
}

// Close ends the use of the file.
func (f *File) Close() error {
	if f == nil {
		return nil
	}
	return f.file.Close()
}

// explain adds the place to an error, and says what a full disk is.
func explain(path string, err error) error {
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		return fmt.Errorf("%w: no space left on the disk of %s: %w", storage.ErrFull, path, err)
	}
	return fmt.Errorf("history: %s cannot be used: %w", path, err)
}
