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

	// ErrDropped says that Restore has left the initial state.
	ErrDropped = errors.New("after Restore, the application still has its initial state; Restore must store what it " +
		"reads (check its receiver, and the errors of its decoder); correct that and restart, or, if it has " +
		"converted that state from an earlier format, implement app.Versioned with NewestVersion 1")

	errReturned = errors.New("the reader of Restore is valid only until Restore returns")
	errMerged   = errors.New("after Restore, the application writes another snapshot than it has read; Restore must " +
		"replace the whole state (in a database, Clear must remove it), and snapshots must be deterministic; correct " +
		"that and restart, or, if the snapshot has an earlier format, restart with a new application or an " +
		"empty database")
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
	// Repair says that the snapshot may come from a faulty build, so that a correct one does not reproduce it.
	Repair bool
	// Comparable is called after Restore. It reports whether the application is ready to write the same snapshot.
	Comparable func() bool
}

// Restore has the application restore a snapshot. If it leaves bytes unread, or had a state that it could have kept, it
// must reproduce the snapshot. That needs a *Source. A new application that reads everything may have converted an
// older format, so it must only have left its initial state.
func (g *Guard) Restore(a Target, from io.Reader) error {
	source, ok := from.(*Source)
	if !ok {
		source = &Source{Reader: from}
	}
	had := g.state != blank && !source.Repair
	dropped := func(*reader) bool { return false }
	if g.state == blank && !source.Repair {
		dropped = watchInitialState(a)
	}
	g.state = changed
	r := &reader{from: source.Reader}
	defer r.close()
	err := a.Restore(r)
	r.close()
	var rest unread
	if err == nil && r.err == nil {
		_, r.err = io.Copy(io.MultiWriter(&r.hash, &rest), r.from)
	}
	empty := r.read+rest.size == 0 && !r.skipped
	switch {
	case r.err != nil && r.err != io.EOF:
		return r.err
	case (source.Missing || err != nil && empty && r.err == io.EOF) && returnsNil(a):
		g.state = blank // an application that writes nothing for its empty state may be unable to read that
		return nil
	case source.Missing:
		return ErrNoState
	case err != nil:
		return err
	}
	g.state = captured
	if empty {
		g.state = blank
	}
	partial := rest.text || rest.size > 0 && r.read == 0
	if !partial && dropped(r) {
		return ErrDropped
	} else if !partial && !had {
		return nil
	}
	equal, known := false, false
	if !r.skipped && source.Comparable != nil && source.Comparable() {
		equal, known = g.reproduces(a, &r.hash)
	}
	switch {
	case equal:
	case partial && (known || rest.size > maxTrailer || r.read < bufferUnit):
		return fmt.Errorf("Restore returned after reading %d of %d bytes; read until io.EOF", r.read, r.read+rest.size)
	case known:
		return errMerged
	}
	return nil
}

// watchInitialState precedes the Restore of a new application. Its result reports whether that has read another state,
// but kept the initial one. A shorter input may be the initial state from before a field was added. An application with
// versions may convert formats in any way.
func watchInitialState(a Target) (dropped func(*reader) bool) {
	var initial []byte
	known := false
	if v, ok := a.(interface{ NewestVersion() int }); !ok || v.NewestVersion() == 0 {
		initial, known = shortSnapshot(a)
	}
	return func(r *reader) bool {
		if !known || r.skipped || r.read < int64(len(initial)) || maphash.Bytes(r.hash.Seed(), initial) == r.hash.Sum64() {
			return false
		}
		restored, ok := shortSnapshot(a)
		return ok && bytes.Equal(restored, initial)
	}
}

func returnsNil(a Target) bool {
	taken, err := a.Snapshot()
	if err == nil && !isNil(taken) {
		taken.Release()
		return false
	}
	return err == nil
}

// reproduces compares the application's snapshot with a hash. known is false if it cannot write one.
func (g *Guard) reproduces(a Target, want *maphash.Hash) (equal, known bool) {
	defer func() { _ = recover() }() // the next checkpoint reports it
	taken, err := g.Snapshot(a.Snapshot)
	if err != nil {
		return false, err == errNil
	}
	defer taken.Release()
	var got maphash.Hash
	got.SetSeed(want.Seed())
	_, err = taken.WriteTo(&got)
	return err == nil && got.Sum64() == want.Sum64(), err == nil
}

// unread describes the bytes that Restore has left.
type unread struct {
	size int64
	text bool // they are not all white space, before which a decoder may stop
}

// Write implements io.Writer.
func (u *unread) Write(b []byte) (int, error) {
	u.size, u.text = u.size+int64(len(b)), u.text || len(bytes.TrimSpace(b)) > 0
	return len(b), nil
}

// pageReader is the reader that app.Page looks for.
type pageReader interface {
	NextPage() (digest *[32]byte)
	SkipPage() error
}

// reader fills every buffer, keeps its first error, and fails after close.
type reader struct {
	mu      sync.Mutex
	from    io.Reader
	closed  bool
	err     error
	read    int64
	hash    maphash.Hash
	skipped bool // a page, so the hash is incomplete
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
	r.read += int64(n)
	_, _ = r.hash.Write(b[:n]) // it never fails
	return n, nil
}

// NextPage implements pageReader.
func (r *reader) NextPage() *[32]byte {
	r.mu.Lock()
	defer r.mu.Unlock()
	if pages, ok := r.from.(pageReader); ok && !r.closed && r.err == nil {
		return pages.NextPage()
	}
	return nil
}

// SkipPage implements pageReader. It follows a NextPage that has found a page.
func (r *reader) SkipPage() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return errReturned
	}
	if r.err == nil {
		r.err, r.read, r.skipped = r.from.(pageReader).SkipPage(), r.read+app.PageBytes, true
	}
	return r.err
}
