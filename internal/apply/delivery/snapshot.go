package delivery

import (
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/sys/chans"
)

// Grace is how long the end of a replica waits for its application to return from a call.
const Grace = time.Second

var (
	// errEnding is what an application gets that writes its snapshot when the replica ends.
	errEnding = errors.New("the replica is stopping and accepts no more snapshot data")
	// errLeft says that the application has not returned from writing a snapshot; its goroutine is left.
	errLeft = errors.New("the application has not returned from writing its snapshot")
)

// snapshotOpen reports whether the application's last snapshot has yet to be released.
func (a *Adapter) snapshotOpen() bool { return a.released != nil && !chans.Closed(a.released) }

// openSnapshot calls take once the previous snapshot is released. It waits for Grace at most, so that a slow disk does
// not stop delivery, except at the end of an epoch, where no records follow.
func (a *Adapter) openSnapshot(due *Due, take func() (app.Snapshot, error)) (s app.Snapshot, _ Content, err error) {
	if a.snapshotOpen() && !due.Sketch {
		var timeout <-chan time.Time
		if due.State.Begins == 0 {
			timeout = time.After(Grace)
		}
		select {
		case <-a.released:
		case <-timeout:
		case <-a.o.Stop:
		}
	}
	if a.snapshotOpen() {
		return nil, Nothing, fmt.Errorf("%w: the previous snapshot is still being written", app.ErrNoSnapshot)
	}
	a.guard.RealTime = a.o.Stop != nil
	if err = Guarded(func() (err error) { s, err = take(); return err }); err != nil || s == nil {
		return nil, Nothing, err
	}
	if a.o.Stop != nil {
		a.released = make(chan struct{})
		s = &snapshot{Snapshot: s, stop: a.o.Stop, released: a.released, writer: &a.writer}
	}
	return s, Snapshot, nil
}

// snapshot is one of the application, which cannot hold up the end of the replica: its writer fails then, and an application that does not
// return is left behind.
type snapshot struct {
	app.Snapshot
	stop     <-chan struct{}
	released chan struct{}
	writer   *atomic.Uint64 // see Adapter.writer
	ended    chan struct{}  // closed when the application has returned from WriteTo; nil: that was never called
}

// WriteTo implements app.Snapshot. A panic of the application is an error.
func (s *snapshot) WriteTo(w io.Writer) (n int64, err error) {
	type outcome struct {
		n   int64
		err error
	}
	to, result := &open{make(chan struct{}, 1), w}, make(chan outcome, 1)
	s.ended = make(chan struct{})
	go func() {
		var o outcome
		s.writer.Store(GoroutineID())
		o.err = Guarded(func() (err error) {
			o.n, err = s.Snapshot.WriteTo(to)
			return err
		})
		close(s.ended) // first, so that a Release after WriteTo is synchronous
		result <- o
	}()
	select {
	case o := <-result:
		return o.n, o.err
	case <-s.stop:
		to.close()
	}
	select {
	case o := <-result:
		return o.n, errors.Join(errEnding, o.err)
	case <-time.After(Grace):
		return 0, errLeft
	}
}

// Release implements app.Snapshot: not before the application has returned.
func (s *snapshot) Release() {
	if s.ended != nil && !chans.Closed(s.ended) {
		go func() {
			<-s.ended
			s.Release()
		}()
		return
	}
	defer close(s.released)
	s.Snapshot.Release()
}

// open is a writer until it is closed.
type open struct {
	busy chan struct{} // a lock that may be held across disk I/O
	to   io.Writer     // nil: closed
}

func (o *open) lock()   { o.busy <- struct{}{} }
func (o *open) unlock() { <-o.busy }

// Write implements io.Writer.
func (o *open) Write(b []byte) (int, error) {
	o.lock()
	defer o.unlock()
	if o.to == nil {
		return 0, errEnding
	}
	return o.to.Write(b)
}

// PageWriter is a writer that takes pages; see app.Page.
type PageWriter interface {
	WritePage(known *[32]byte, load func() ([]byte, error)) (digest *[32]byte, err error)
}

// WritePage implements PageWriter. load is the application's and may never return, so it runs without the lock.
func (o *open) WritePage(known *[32]byte, load func() ([]byte, error)) (*[32]byte, error) {
	o.lock()
	defer o.unlock()
	if o.to == nil {
		return nil, errEnding
	}
	pages, ok := o.to.(PageWriter)
	if !ok {
		return nil, nil
	}
	return pages.WritePage(known, func() (page []byte, err error) {
		o.unlock()
		defer func() {
			if o.lock(); o.to == nil {
				page, err = nil, errEnding
			}
		}()
		return load()
	})
}

func (o *open) close() {
	o.lock()
	defer o.unlock()
	o.to = nil
}
