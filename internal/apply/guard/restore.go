package guard

import (
	"bytes"
	"errors"
	"fmt"
	"hash/maphash"
	"io"
	"sync"

	"github.com/primebft/prime/app"
)

// maxTrailer is how many bytes a decompressor may leave unread after its last full buffer.
const maxTrailer = 16

var (
	// ErrNoState says that a checkpoint has no snapshot.
	ErrNoState = errors.New("this replica's application needs a snapshot to restore, but the applications of the " +
		"other replicas write none: run the same application on all replicas")

	// ErrDiffers says that Restore has not reproduced the state.
	ErrDiffers = errors.New("after Restore, the application writes another snapshot than it has read; Restore must " +
		"replace the whole state and lose nothing (in a database, Clear must remove it), and snapshots must be " +
		"deterministic; correct that and restart, or, if Restore has converted an earlier format, return " +
		"app.ErrNoSnapshot from the next Snapshot; if a newer Go or compressor has changed the bytes, see " +
		"docs/operate/upgrade.md#upgrade-go-or-a-library")

	errReturned = errors.New("the reader of Restore is valid only until Restore returns")
)

// Target is an app.Snapshotter or an app.Database.
type Target interface {
	Snapshot() (app.Snapshot, error)
	Restore(from io.Reader) error
}

// Source is the reader of a snapshot, and what its host knows about it.
type Source struct {
	io.Reader
	// Missing says that the checkpoint has no snapshot, and that the reader is empty. Release 1.8.0 stored a nil snapshot
	// in this way.
	Missing bool
	// Comparable is called after Restore. It reports whether the application is ready to write the same snapshot: it
	// acts as the version that wrote it, and no repair of differing states may have replaced its build.
	Comparable func() bool
}

// Restore has the application restore a snapshot. If from is a comparable *Source, the application must then write the
// same snapshot. Otherwise it must at least have read all of it.
func (g *Guard) Restore(a Target, from io.Reader) error {
	source, ok := from.(*Source)
	if !ok {
		source = &Source{Reader: from}
	}
	g.used = true
	r := &reader{from: source.Reader, seen: summary{pages: map[int64][32]byte{}}}
	defer r.close()
	err := a.Restore(r)
	r.close()
	read, rest := r.seen.size, new(unread)
	if err == nil && r.err == nil {
		_, r.err = io.Copy(io.MultiWriter(&r.seen, rest), r.from)
	}
	switch {
	case r.err != nil && r.err != io.EOF:
		return r.err
	case (source.Missing || err != nil && read == 0 && r.err == io.EOF) && returnsNil(a):
		g.used = false // an application that writes nothing for its empty state may be unable to read that
		return nil
	case source.Missing:
		return ErrNoState
	case err != nil:
		return err
	}
	g.used = r.seen.size > 0
	equal, known := false, false
	if source.Comparable != nil && source.Comparable() {
		equal, known = g.reproduces(a, &r.seen)
	}
	switch partial := bool(*rest) || r.seen.size > 0 && read == 0; {
	case equal:
	case partial && (known || r.seen.size-read > maxTrailer || read < bufferUnit):
		return fmt.Errorf("Restore returned after reading %d of %d bytes; read until io.EOF", read, r.seen.size)
	case known:
		return ErrDiffers
	}
	return nil
}

func returnsNil(a Target) bool {
	taken, err := a.Snapshot()
	if err == nil && !isNil(taken) {
		taken.Release()
		return false
	}
	return err == nil
}

// reproduces compares the application's snapshot with a restored one. known is false if it cannot write one.
func (g *Guard) reproduces(a Target, want *summary) (equal, known bool) {
	defer func() { _ = recover() }() // the next checkpoint reports it
	taken, err := g.Snapshot(a.Snapshot)
	if err != nil {
		return false, err == errNil
	}
	defer taken.Release()
	got := &summary{pages: want.pages}
	got.hash.SetSeed(want.hash.Seed())
	_, err = taken.WriteTo(got)
	return err == nil && got.size == want.size && got.hash.Sum64() == want.hash.Sum64(), err == nil
}

// summary identifies a snapshot. Pages are compared by their digests, so that they need not be loaded.
type summary struct {
	size  int64
	pages map[int64][32]byte // by offset; those that Restore has read or skipped as an app.Page
	hash  maphash.Hash       // of all other bytes
}

// Write implements io.Writer.
func (s *summary) Write(b []byte) (int, error) {
	for rest := b; len(rest) > 0; {
		within := s.size % app.PageBytes
		part := rest[:min(int64(len(rest)), app.PageBytes-within)]
		if _, paged := s.pages[s.size-within]; !paged {
			_, _ = s.hash.Write(part) // it never fails
		}
		s.size, rest = s.size+int64(len(part)), rest[len(part):]
	}
	return len(b), nil
}

// WritePage implements pageWriter.
func (s *summary) WritePage(known *[32]byte, _ func() ([]byte, error)) (*[32]byte, error) {
	restored, paged := s.pages[s.size]
	if !paged || known == nil {
		return nil, nil
	}
	s.size += app.PageBytes
	if *known != restored {
		_, _ = s.hash.Write(known[:]) // so that the hashes differ
	}
	return known, nil
}

// unread says whether Restore has left more than white space, before which a decoder may stop.
type unread bool

// Write implements io.Writer.
func (u *unread) Write(b []byte) (int, error) {
	*u = *u || len(bytes.TrimSpace(b)) > 0
	return len(b), nil
}

// pageReader is the reader that app.Page looks for.
type pageReader interface {
	NextPage() (digest *[32]byte)
	SkipPage() error
}

// reader fills every buffer, keeps its first error, and fails after close.
type reader struct {
	mu     sync.Mutex
	from   io.Reader
	closed bool
	err    error
	seen   summary
}

func (r *reader) close() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.closed = true
}

// Read implements io.Reader.
func (r *reader) Read(b []byte) (n int, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return 0, errReturned
	}
	for n < len(b) && r.err == nil {
		var part int
		part, r.err = r.from.Read(b[n:])
		n += part
	}
	if n == 0 && len(b) > 0 {
		return 0, r.err
	}
	return r.seen.Write(b[:n])
}

// NextPage implements pageReader.
func (r *reader) NextPage() (digest *[32]byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if pages, ok := r.from.(pageReader); ok && !r.closed && r.err == nil {
		digest = pages.NextPage()
	}
	if digest != nil {
		r.seen.pages[r.seen.size] = *digest
	}
	return digest
}

// SkipPage implements pageReader. It follows a NextPage that has found a page.
func (r *reader) SkipPage() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return errReturned
	}
	if r.err == nil {
		r.err, r.seen.size = r.from.(pageReader).SkipPage(), r.seen.size+app.PageBytes
	}
	return r.err
}
