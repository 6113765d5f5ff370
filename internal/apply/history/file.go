package history

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"sync/atomic"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/iolock"
	"github.com/primebft/prime/storage"
	"github.com/primebft/prime/storage/file"
)

// Options configure a File.
type Options struct {
	Path     string
	Owner    [32]byte  // the file of another owner counts as damaged
	Disk     file.Disk // nil: file.System
	MaxBytes int64     // limit of Size; 0: none
	// Through is the newest checkpoint. Later records may never have been synced, so they are added again.
	Through uint64
}

// File has the records of one epoch, so that the write-ahead log can be truncated. It is safe for concurrent use.
// After a write or sync has failed, all later ones fail: the operating system may have dropped the data.
type File struct {
	o     Options
	file  medium
	seed  uint32
	found int64 // length of the file when it was opened

	// These are written under mu, and read without waiting for the disk.
	base   atomic.Uint64 // records up to this ordinal are in a checkpoint
	synced atomic.Uint64 // last durable ordinal
	size   atomic.Int64

	mu       iolock.Mutex
	before   int64  // size of the records up to base
	last     uint64 // last whole ordinal
	written  int64  // end of the last frame
	stale    bool   // the file continues after that; it is cut only when it is written, so a failed start loses nothing
	buffer   []byte // the next frame
	previous app.Record
	err      error
}

// Open opens or creates a file. Its content ends before the first damaged frame; see Covers.
func Open(o Options) (*File, error) {
	if o.Disk == nil {
		o.Disk = file.System{}
	}
	m, length, err := openMedium(o)
	if err != nil {
		return nil, explain(o.Path, err)
	}
	f := newFile(o, m, length)
	if err := f.scan(); err != nil {
		return nil, errors.Join(explain(o.Path, err), m.Close())
	}
	return f, nil
}

func newFile(o Options, m medium, length int64) *File {
	return &File{o: o, file: m, seed: crc32.Checksum(o.Owner[:], castagnoli), found: length, stale: length > 0,
		buffer: make([]byte, frameHeader)}
}

// scan finds the valid frames.
func (f *File) scan() error {
	r := frames{from: f.file, seed: f.seed, end: f.found}
	err := r.next()
	if err == nil {
		b, ok := bytes.CutPrefix(r.body, []byte(fileMagic))
		if !ok || len(b) != 16 {
			return fmt.Errorf("%w; start the replica with the version of Prime that wrote it", ErrVersion)
		}
		f.restart(binary.LittleEndian.Uint64(b), int64(binary.LittleEndian.Uint64(b[8:])))
	}
	for last, size := f.last, f.before; err == nil; {
		f.last, f.written = last, r.at
		if f.size.Store(size); last >= f.o.Through {
			break
		}
		if err = r.next(); err == nil {
			err = parseItems(r.body, func(r *app.Record) { last, size = r.Ordinal, size+sizeOf(r) })
		}
	}
	if err != nil && !errors.Is(err, ErrDamaged) {
		return err
	}
	if f.written == 0 {
		return nil
	}
	f.synced.Store(f.last)
	return f.file.Sync()
}

// Existed reports whether the file had any content when it was opened.
func (f *File) Existed() bool { return f.found > 0 }

// Reset discards the content, because all records of the epoch will be added again.
func (f *File) Reset() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.restart(0, 0)
}

func (f *File) restart(base uint64, before int64) {
	f.synced.Store(0)
	f.base.Store(base)
	f.size.Store(before)
	f.stale = f.stale || f.written > 0
	f.before, f.last, f.written, f.buffer, f.previous = before, base, 0, f.buffer[:frameHeader], app.Record{}
}

// Follow says that the application has got the records up to an ordinal, which have a size, from a checkpoint. Unless
// the file reaches that ordinal already, it begins after it.
func (f *File) Follow(ordinal uint64, size int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if empty := f.written == 0 && f.last == f.Base(); empty || ordinal < f.Base() || ordinal > f.last {
		f.restart(ordinal, size)
	}
}

// Base is the last ordinal whose records are in a checkpoint; 0 if all are in the file.
func (f *File) Base() uint64 { return f.base.Load() }

// Size is the size of all records in bytes, with those up to Base.
func (f *File) Size() int64 { return f.size.Load() }

// Covers reports whether the records from Base up to an ordinal are durable.
func (f *File) Covers(ordinal uint64) bool { return f.Base() <= ordinal && ordinal <= f.synced.Load() }

// Add appends whole ordinals, and skips those that the file has. It returns storage.ErrFull if the disk or the limit
// has no room for them.
func (f *File) Add(batch []app.Record) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	for i := 0; i < len(batch) && f.err == nil; i++ {
		switch r := &batch[i]; {
		case r.Ordinal <= f.last:
		case r.Ordinal != f.last+1:
			f.err = explain(f.o.Path, fmt.Errorf("ordinal %d cannot follow ordinal %d", r.Ordinal, f.last))
		case f.size.Add(sizeOf(r)) > f.o.MaxBytes && f.o.MaxBytes > 0:
			f.err = fmt.Errorf("%w: %s and the history of earlier epochs are limited to %d bytes, and the application needs "+
				"all records to rebuild its state; raise storage.max_bytes in node.toml", storage.ErrFull, f.o.Path, f.o.MaxBytes)
		default:
			f.buffer = appendItem(f.buffer, r, &f.previous)
			if f.previous = (app.Record{Epoch: r.Epoch, Ordinal: r.Ordinal, Time: r.Time}); r.Index != r.Total {
				continue
			}
			if f.last = r.Ordinal; len(f.buffer) >= bufferSize {
				f.flush()
			}
		}
	}
	return f.err
}

// flush writes the buffered frame. The caller holds mu.
func (f *File) flush() {
	if f.stale && f.err == nil {
		f.stale, f.err = false, explain(f.o.Path, f.file.cut(f.written))
	}
	if f.written == 0 {
		b := binary.LittleEndian.AppendUint64(append(make([]byte, frameHeader), fileMagic...), f.Base())
		f.writeFrame(binary.LittleEndian.AppendUint64(b, uint64(f.before)))
	}
	if len(f.buffer) > frameHeader {
		f.writeFrame(f.buffer)
	}
	f.buffer, f.previous = f.buffer[:frameHeader], app.Record{}
}

func (f *File) writeFrame(b []byte) {
	if f.err == nil {
		sealFrame(b, f.seed)
		_, err := f.file.WriteAt(b, f.written)
		f.written, f.err = f.written+int64(len(b)), explain(f.o.Path, err)
	}
}

// Sync makes the added records durable. Add does not wait for it. Calls of Sync must not overlap.
func (f *File) Sync() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.flush(); f.err != nil {
		return f.err
	}
	base, last := f.Base(), f.last
	f.mu.Unlock()
	err := f.file.Sync()
	f.mu.Lock()
	if f.err = cmp.Or(f.err, explain(f.o.Path, err)); f.err == nil && base == f.Base() {
		f.synced.Store(last)
	}
	return f.err
}

// Records returns the added records as a history. It can be read while more are added.
func (f *File) Records() (io.Reader, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.flush()
	return f.read(f.last), f.err
}

// read returns the written records up to an ordinal as a history. The caller holds mu.
func (f *File) read(through uint64) io.Reader {
	r, last := frames{from: f.file, seed: f.seed, at: frameHeader + int64(len(fileMagic)) + 16, end: f.written}, f.Base()
	return &pieces{piece: head(), next: func(b []byte) ([]byte, error) {
		if last >= through {
			return b, io.EOF
		}
		err := r.next()
		if err == nil {
			err = parseItems(r.body, func(r *app.Record) {
				if last = r.Ordinal; last <= through {
					b = r.AppendCanonical(b)
				}
			})
		}
		return b, explain(f.o.Path, err)
	}}
}

// Through returns the whole history up to an ordinal that the file covers. earlier is the history up to Base, if that
// is not 0. See Join for version and sum.
func (f *File) Through(ordinal uint64, version int, sum [32]byte, earlier ...io.Reader) io.Reader {
	f.mu.Lock()
	defer f.mu.Unlock()
	return joined(version, &sum, append(earlier, f.read(ordinal)))
}

// Close closes the file, which may be nil, without syncing it.
func (f *File) Close() error {
	if f == nil {
		return nil
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.err = explain(f.o.Path, fs.ErrClosed)
	return f.file.Close()
}

// explain adds the path to an error, which may be nil, and identifies a full disk.
func explain(path string, err error) error {
	switch {
	case err == nil:
		return nil
	case fsutil.LacksSpace(err):
		return fmt.Errorf("%w: no space left on the disk of %s: %w", storage.ErrFull, path, err)
	}
	return fmt.Errorf("history: %s cannot be used: %w", path, err)
}
