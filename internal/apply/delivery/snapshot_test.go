package delivery

import (
	"errors"
	"io"
	"sync/atomic"
	"testing"

	"github.com/primebft/prime/app"
)

// loading is a replica's writer that loads every page, and says what came of that.
type loading struct {
	io.Writer
	loaded chan error
}

func (l loading) WritePage(_ *[32]byte, load func() ([]byte, error)) (*[32]byte, error) {
	_, err := load()
	l.loaded <- err
	return new([32]byte), err
}

// onePage is a snapshot of one page.
type onePage func() ([]byte, error)

func (load onePage) WriteTo(to io.Writer) (int64, error) { return 0, new(app.Page).Write(to, load) }
func (onePage) Release()                                 {}

// TestPageThatDoesNotLoad: an application that hangs while it loads a page does not hold up the end of its replica, and
// the page is not taken when it comes after all.
func TestPageThatDoesNotLoad(t *testing.T) {
	t.Parallel()
	stop, goOn := make(chan struct{}), make(chan struct{})
	writer := new(atomic.Uint64)
	s := &snapshot{released: make(chan struct{}), stop: stop, writer: writer, Snapshot: onePage(func() ([]byte, error) {
		close(stop)
		<-goOn
		return make([]byte, app.PageBytes), nil
	})}
	to := loading{io.Discard, make(chan error, 1)}
	if _, err := s.WriteTo(to); !errors.Is(err, errLeft) {
		t.Errorf("the replica ends with %v", err)
	}
	close(goOn)
	if err := <-to.loaded; !errors.Is(err, errEnding) {
		t.Errorf("the writer hears %v", err)
	}
	<-s.ended
}
