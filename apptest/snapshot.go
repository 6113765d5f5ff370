package apptest

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"reflect"
	"sync"

	"github.com/primebft/prime/app"
)

// maxSnapshot is the size of the largest snapshot that the checker keeps.
const maxSnapshot = 64 << 20

// maxStalls is the number of times that a run waits for a call which an unreleased snapshot blocks.
const maxStalls = 3

var errInjected = errors.New("apptest: injected I/O error")

// digestOf returns the digest that a replica computes, because an application may store it (see app.WritePage).
func digestOf(page []byte) *[32]byte { return new(app.PageDigest((*[app.PageBytes]byte)(page))) }

// writer receives a snapshot. Unlike a replica, it loads every app.Page, to compare it with its cached digest.
type writer struct {
	data      []byte
	limit     int // writing more fails
	failed    bool
	unaligned bool
	changed   string // describes the first page that has changed

	mu       sync.Mutex // for a goroutine that writes after WriteTo
	returned bool
	late     bool
}

// end marks the return of WriteTo. It reports whether a write has followed an earlier call.
func (w *writer) end() (late bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.returned = true
	return w.late
}

func (w *writer) Write(b []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.returned {
		w.late = w.late || len(b) > 0 && !w.failed
		return 0, errInjected
	}
	if w.failed = w.failed || len(w.data)+len(b) > w.limit; w.failed {
		return 0, errInjected
	}
	w.data = append(w.data, b...)
	return len(b), nil
}

// WritePage is the method that app.Page looks for.
func (w *writer) WritePage(known *[32]byte, load func() ([]byte, error)) (*[32]byte, error) {
	if len(w.data)%app.PageBytes != 0 {
		w.unaligned = true
		return nil, nil
	}
	page, err := load()
	if err != nil {
		return nil, err
	}
	digest := digestOf(page)
	if known != nil && *known != *digest && w.changed == "" {
		w.changed = fmt.Sprintf("the page at byte %d of the snapshot does not match its cached or stored digest",
			len(w.data))
	}
	if _, err := w.Write(page); err != nil {
		return nil, err
	}
	return digest, nil
}

// discardMode says how snapshots are discarded.
type discardMode int

const (
	noDiscard discardMode = iota
	omitWrite
	failFirstByte
	failLastByte
)

// pendingSnapshot is a snapshot that another goroutine writes and releases.
type pendingSnapshot struct {
	writer
	records   int
	omit      bool // WriteTo is not called
	start     chan struct{}
	cancelled chan struct{}
	done      chan struct{}

	early bool // it was written because a call was blocked
	err   error
	fault *finding
}

func (p *pendingSnapshot) cancel() {
	close(p.cancelled)
	<-p.done
}

// write waits for its turn. A correct application may block Deliver until the snapshot is released, for example with a
// lock or a read transaction, so a stalled call also starts it.
func (p *pendingSnapshot) write(taken app.Snapshot, stalled <-chan struct{}) {
	during, returned := activity{"WriteTo", p.records}, false
	defer close(p.done)
	defer func() {
		if r := recover(); !returned {
			p.fault = findingOf(r, during)
		}
	}()
	omit := p.omit
	select {
	case <-p.start:
	case <-stalled:
		p.early = true
	case <-p.cancelled:
		omit = true
	}
	if !omit {
		_, p.err = taken.WriteTo(&p.writer)
	}
	p.end()
	during.name = "Release"
	taken.Release()
	returned = true
}

// snapshot takes a snapshot after n records.
func (s *session) snapshot(a *instance, n int) {
	s.finishSnapshot()
	var taken app.Snapshot
	s.call("Snapshot", func() (err error) {
		if taken, err = a.Application.(app.Snapshotter).Snapshot(); errors.Is(err, app.ErrNoSnapshot) {
			taken, err = nil, nil
		} else if v := reflect.ValueOf(taken); err == nil && (taken == nil || v.Kind() == reflect.Pointer && v.IsNil()) {
			err = errors.New("it returned neither a snapshot nor an error; return app.Bytes(nil) for an empty state")
		}
		return err
	})
	if taken == nil {
		return
	}
	p := &pendingSnapshot{writer: writer{limit: maxSnapshot}, records: n, start: make(chan struct{}),
		cancelled: make(chan struct{}), done: make(chan struct{})}
	if s.reference != nil {
		expected, _ := s.reference.snapshotAt(n)
		p.data = make([]byte, 0, len(expected))
		if last := n == len(s.in.entries); s.discard == failFirstByte && !last {
			p.limit = 0
		} else if s.discard == failLastByte && len(expected) > 0 {
			p.limit = len(expected) - 1
		} else {
			p.omit = s.discard == omitWrite && !last
		}
	}
	s.pending = p
	if s.late && s.stalls < maxStalls {
		go p.write(taken, s.stalled)
		return
	}
	go p.write(taken, nil)
	s.finishSnapshot()
}

// finishSnapshot has the pending snapshot written, if there is one, and records it.
func (s *session) finishSnapshot() {
	p := s.pending
	if p == nil {
		return
	}
	s.begin("WriteTo or Release")
	close(p.start)
	<-p.done
	s.pending, s.written = nil, s.written+len(p.data)
	if p.early {
		if s.stalls++; s.stalls == maxStalls {
			s.skip("some snapshots during delivery: the application blocks until a snapshot is released")
		}
	}
	if p.unaligned {
		s.skip("some pages: their offsets are not multiples of app.PageBytes, so replicas write them in full")
	}
	switch {
	case p.fault != nil:
		panic(p.fault)
	case p.end():
		s.fail(Failure, "the snapshot was written after WriteTo had returned")
	case p.changed != "":
		panic(&finding{cause: PageChanged, at: point{records: p.records}, what: p.changed})
	case p.failed && p.limit == maxSnapshot:
		s.skip(fmt.Sprintf("snapshots of more than %d MiB: use a smaller state", maxSnapshot>>20))
		s.trace.traits.snapshots = false
	case p.failed && !errors.Is(p.err, errInjected):
		s.fail(IgnoredError, "WriteTo returned %v instead of its writer's error", p.err)
	case p.failed || p.omit:
	case p.err != nil:
		panic(&finding{cause: Failure, at: point{records: p.records}, what: fmt.Sprint("WriteTo failed: ", p.err)})
	default:
		s.trace.add(point{records: p.records, output: snapshot}, value{data: p.data})
	}
}

// reader supplies a snapshot to Restore.
type reader struct {
	data   []byte
	offset int
	short  bool // reads return less than they could
	broken bool // the second half cannot be read
	failed bool
	closed bool
}

func (r *reader) Read(b []byte) (int, error) {
	end := len(r.data)
	if r.broken {
		end /= 2
	}
	switch {
	case r.closed || r.broken && r.offset >= end:
		r.failed = true
		return 0, errInjected
	case r.offset == end:
		return 0, io.EOF
	case r.short:
		b = b[:(len(b)+1)/2]
		end -= (end - r.offset) / 2
	}
	n := copy(b, r.data[r.offset:end])
	r.offset += n
	return n, nil
}

// NextPage is one of the methods that app.Page looks for.
func (r *reader) NextPage() *[32]byte {
	if r.broken || r.offset%app.PageBytes != 0 || len(r.data)-r.offset < app.PageBytes {
		return nil
	}
	return digestOf(r.data[r.offset:][:app.PageBytes])
}

// SkipPage is the other method that app.Page looks for. It is called only where NextPage has found a page.
func (r *reader) SkipPage() error {
	r.offset += app.PageBytes
	return nil
}

// restoreMode says which instance restores the reference run's snapshot at each checkpoint.
type restoreMode int

const (
	noRestore    restoreMode = iota
	intoNew                  // a new instance
	shortReads               // a new instance, whose reads return only a part
	brokenReader             // an extra instance, whose reader fails
	afterFailure             // the same instance, whose reader fails at the first attempt
	intoBehind               // the same instance, which has missed every other interval between checkpoints
	intoAhead                // the same instance, which has already received the records up to the next checkpoint
)

// missed reports whether the instance misses the records from n to the next checkpoint, and returns that.
func (s *session) missed(n int) (end int, ok bool) {
	if s.restore != intoBehind || s.in.boundaryAt(n) < checkpoint {
		return 0, false
	}
	checkpoints := 0
	for _, e := range s.in.entries[:n] {
		if e.end >= checkpoint {
			checkpoints++
		}
	}
	end = s.in.next(n, checkpoint)
	_, ok = s.reference.snapshotAt(end)
	return end, ok && checkpoints%2 == 1
}

// restoreAt restores the snapshot after n records as the variation demands, and returns the instance that continues.
func (s *session) restoreAt(a *instance, n int) *instance {
	if s.restore == noRestore {
		return a
	}
	data, ok := s.reference.snapshotAt(n)
	if !ok {
		return a
	}
	from := &reader{data: data, short: s.restore == shortReads, broken: s.restore == brokenReader}
	switch s.restore {
	case intoNew, shortReads:
		s.discardInstance(a)
		a = s.open(a.id)
	case brokenReader:
		other := s.open(2)
		if err := s.load(other, from); from.failed && err == nil {
			s.fail(IgnoredError, "Restore returned nil although its reader failed after %d of %d bytes", from.offset, len(data))
		}
		s.discardInstance(other)
		return a
	case afterFailure:
		_ = s.load(a, &reader{data: data, broken: true}) // the experiment before checks the error
	case intoAhead:
		if n < len(s.in.entries) {
			s.deliver(a, n, s.in.next(n, checkpoint))
			s.records = n
		}
	}
	if err := s.load(a, from); err != nil {
		s.fail(Failure, "Restore failed: %v", err)
	}
	// A decoder may stop before a final newline, or before the end of any stream that arrives in small parts.
	if rest := data[from.offset:]; !from.short && len(bytes.TrimSpace(rest)) > 0 {
		s.fail(RestoreReads, "Restore returned after reading %d of %d bytes", from.offset, len(data))
	}
	if a.db != nil {
		s.store(a, s.position(n))
	}
	return a
}

// load calls Restore.
func (s *session) load(a *instance, from *reader) error {
	restore := a.Application.(app.Snapshotter).Restore
	if a.db != nil {
		s.clear(a)
		restore = a.db.Restore
	}
	s.begin("Restore")
	err := restore(from)
	from.closed, a.version = true, -1
	return err
}
