package delivery

import (
	"io"
	"sync/atomic"
	"time"
)

// call is a running call of the application.
type call struct {
	name     string
	clock    Clock
	timed    func(string, time.Duration) // see Options.Timed
	began    time.Duration
	advanced atomic.Int64          // when it began or last made progress
	unread   atomic.Pointer[error] // why its checkpoint could not be read

	read, size atomic.Int64 // bytes of that checkpoint
}

func (a *Applier) beginCall(e *epoch, name string) *call {
	a.endCall()
	c := &call{name: name, clock: e.Clock, timed: e.Timed, began: e.Clock.Now()}
	c.advanced.Store(int64(c.began))
	a.call.Store(c)
	return c
}

// endCall ends the running call, if there is one, and reports its duration.
func (a *Applier) endCall() {
	if c := a.call.Swap(nil); c != nil && c.timed != nil {
		c.timed(c.name, c.clock.Now()-c.began)
	}
}

func (c *call) advance() { c.advanced.Store(int64(c.clock.Now())) }

// noteRead records the outcome of a read, and returns it.
func (c *call) noteRead(err error) error {
	if c.advance(); err != nil && err != io.EOF { // an error that wraps io.EOF is a truncated file
		c.unread.Store(new(err))
	}
	return err
}

// watch returns open with readers that report to the call.
func (c *call) watch(open func() (io.ReadCloser, error)) func() (io.ReadCloser, error) {
	if open == nil {
		return nil
	}
	return func() (io.ReadCloser, error) {
		from, err := open()
		c.read.Store(0)
		return watchedReader{from, c}, c.noteRead(err)
	}
}

// watchedReader also passes on the methods that app.Page uses.
type watchedReader struct {
	io.ReadCloser
	call *call
}

func (r watchedReader) Read(b []byte) (int, error) {
	n, err := r.ReadCloser.Read(b)
	r.call.read.Add(int64(n))
	return n, r.call.noteRead(err)
}

func (r watchedReader) NextPage() *[32]byte {
	if pages, ok := r.ReadCloser.(interface{ NextPage() *[32]byte }); ok {
		return pages.NextPage()
	}
	return nil
}

func (r watchedReader) SkipPage() error {
	return r.call.noteRead(r.ReadCloser.(interface{ SkipPage() error }).SkipPage())
}
