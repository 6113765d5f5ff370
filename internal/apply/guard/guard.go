// Package guard keeps the mistakes of an application's Snapshot and Restore from becoming a stored or served state.
// Replicas, followers and app/remote call these methods only through a Guard. Package app states the contract.
package guard

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/primebft/prime/app"
)

const (
	// A WriteTo that may have left the work to a goroutine is watched for lateWait, at most mostWaits times.
	lateWait, mostWaits = 50 * time.Millisecond, 3
	// bufferUnit divides the usual sizes of a bufio.Writer.
	bufferUnit = 4096
	// A gzip.Writer begins and ends with writes of these sizes.
	gzipHeader, gzipTrailer = 10, 8
)

var (
	errNil = fmt.Errorf("%w: Snapshot returned neither a snapshot nor an error; return app.Bytes(nil) for an empty state",
		app.ErrNoSnapshot)
	errPanicked = errors.New("the application's WriteTo panicked")
	errLate     = errors.New("the application wrote a snapshot after its WriteTo had returned; write and flush everything " +
		"in WriteTo")
)

// Guard belongs to one application. The goroutine that calls the application uses it.
type Guard struct {
	// RealTime permits short waits. The simulator does not set it.
	RealTime bool

	used  bool         // the state may be neither the initial one nor that of an empty snapshot
	late  atomic.Bool  // a write came too late, so no snapshot is known to be complete
	waits atomic.Int32 // see lateWait

	initial    []byte       // the snapshot from before a trial that has not been undone; see Try
	setVersion func() error // the Trial.SetVersion that has preceded initial
}

// Cleared says that the application has its initial state.
func (g *Guard) Cleared() { g.used = false }

// Changed says that the application may have any state.
func (g *Guard) Changed() { g.used = true }

// Executes precedes the delivery of a batch.
func (g *Guard) Executes(batch []app.Record) {
	g.used = g.used || slices.ContainsFunc(batch, app.Record.Update)
}

func isNil(s app.Snapshot) bool {
	return s == nil || reflect.TypeOf(s).Kind() == reflect.Pointer && reflect.ValueOf(s).IsNil()
}

// Snapshot calls take, and returns either a snapshot or an error.
func (g *Guard) Snapshot(take func() (app.Snapshot, error)) (app.Snapshot, error) {
	if g.late.Load() {
		return nil, fmt.Errorf("%w: %w", app.ErrNoSnapshot, errLate)
	}
	taken, err := take()
	switch {
	case err != nil:
		return nil, err
	case isNil(taken) && g.used: // nil might mean "empty", but also "unchanged" or "not implemented"
		return nil, errNil
	case isNil(taken):
		taken = app.Bytes(nil)
	}
	return &snapshot{taken: taken, guard: g, watched: g.RealTime && !isBuiltIn(taken)}, nil
}

func isBuiltIn(s app.Snapshot) bool {
	t := reflect.TypeOf(s)
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	return t.PkgPath() == reflect.TypeFor[app.Record]().PkgPath()
}

// snapshot succeeds only if its writer has taken all of the application's bytes.
type snapshot struct {
	taken   app.Snapshot // nil after the release
	guard   *Guard
	watched bool // see lateWait
}

// WriteTo implements app.Snapshot. It also releases the application's snapshot, which must not write there. The caller
// recovers from panics.
func (s *snapshot) WriteTo(to io.Writer) (int64, error) {
	w := &writer{to: to, late: &s.guard.late}
	defer func() {
		if w.to != nil {
			w.close(errPanicked)
		}
	}()
	count, err := s.taken.WriteTo(w)
	if err != nil {
		err = fmt.Errorf("the application's WriteTo failed: %w", err)
	}
	w.close(err)
	s.release()
	if w.err != nil {
		return w.written, w.err
	}
	if s.watched && (w.written == 0 || count != w.written) && s.guard.waits.Add(1) <= mostWaits {
		time.Sleep(lateWait)
	}
	switch {
	case s.guard.late.Load():
		return w.written, errLate
	case w.lacks(count - w.written):
		return w.written, fmt.Errorf("the application's WriteTo left bytes in a buffer (it counted %d, and wrote %d); "+
			"flush or close its writers before it returns, and count only the bytes that reach its argument",
			count, w.written)
	}
	return w.written, nil
}

func (s *snapshot) release() {
	if taken := s.taken; taken != nil {
		s.taken = nil
		taken.Release()
	}
}

// Release implements app.Snapshot. If the application's snapshot is still open, it is being discarded, so a panic
// changes nothing.
func (s *snapshot) Release() {
	defer func() { _ = recover() }()
	s.release()
}

// pageWriter is the writer that app.Page looks for.
type pageWriter interface {
	WritePage(known *[32]byte, load func() ([]byte, error)) (digest *[32]byte, err error)
}

// writer keeps its first error, and fails after close.
type writer struct {
	mu      sync.Mutex
	to      io.Writer // nil after close
	late    *atomic.Bool
	err     error
	written int64
	last    int  // bytes of the last Write; -1 after a page
	buffer  int  // bytes of the first Write that looked like a full buffer; 0 before it
	gzip    bool // a gzip.Writer has written its header, but not its trailer

	flusher, opener stack // of the last Write that looked like a full buffer, and like a gzip header
}

// close ends the snapshot. After a failure, which discards it, later writes are harmless.
func (w *writer) close(failure error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.to, w.err = nil, cmp.Or(w.err, failure)
}

// stack has the callers of a Write.
type stack [8]uintptr

func callers() (s stack) {
	runtime.Callers(3, s[:])
	return s
}

// has searches their names, innermost first.
func (s stack) has(text string) bool {
	names := ""
	for frames, more := runtime.CallersFrames(s[:]), true; more; {
		var f runtime.Frame
		f, more = frames.Next()
		names += f.Function + " "
	}
	return strings.Contains(names, text)
}

// lacks reports whether bytes are still in a bufio.Writer or gzip.Writer. Either WriteTo has counted them, or the
// callers show it: a bufio.Writer flushes during a write only if more bytes follow. Other wrong counts are harmless,
// such as one before compression.
func (w *writer) lacks(excess int64) bool {
	buffered := w.last >= w.buffer && excess <= int64(w.buffer)
	return excess > 0 && (w.written == 0 || buffered || w.gzip) ||
		w.last%bufferUnit == 0 && w.flusher.has("bufio.(*Writer).Flush bufio.(*Writer).Write") ||
		w.gzip && w.opener.has("compress/gzip.(*Writer).Write")
}

// check returns the reason why nothing can be written, if any. The caller holds the lock.
func (w *writer) check() error {
	if w.to == nil && w.err == nil {
		w.late.Store(true)
		return errLate
	}
	return w.err
}

// Write implements io.Writer.
func (w *writer) Write(b []byte) (n int, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(b) == 0 {
		return 0, w.err
	}
	if err := w.check(); err != nil {
		return 0, err
	}
	n, w.err = w.to.Write(b)
	switch {
	case n == gzipTrailer:
		w.gzip = false
	case n == gzipHeader && bytes.HasPrefix(b, []byte("\x1f\x8b\x08")):
		w.gzip, w.opener = true, callers()
	case n%bufferUnit == 0:
		w.buffer, w.flusher = cmp.Or(w.buffer, n), callers()
	}
	w.written, w.last = w.written+int64(n), n
	return n, w.err
}

// WritePage implements pageWriter.
func (w *writer) WritePage(known *[32]byte, load func() ([]byte, error)) (digest *[32]byte, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	pages, ok := w.to.(pageWriter)
	if err := w.check(); err != nil || !ok {
		return nil, err
	}
	digest, w.err = pages.WritePage(known, load)
	if digest != nil {
		w.written, w.last = w.written+app.PageBytes, -1
	}
	return digest, w.err
}
