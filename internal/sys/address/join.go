package address

import (
	"errors"
	"net"
	"slices"
	"sync"
)

// Join returns a listener that accepts the connections of several. Its address is that of the first. [Bound] reports
// the addresses of listeners, but not those of unlisted.
func Join(listeners []net.Listener, unlisted ...net.Listener) net.Listener {
	all := slices.Concat(listeners, unlisted)
	if len(all) == 1 {
		return all[0]
	}
	j := &joined{all: all, listed: len(listeners), accepted: make(chan accepted), closed: make(chan struct{})}
	for _, l := range all {
		j.accepting.Go(func() { j.acceptAt(l) })
	}
	return j
}

// Bound returns all addresses of a listener, beginning with its Addr.
func Bound(l net.Listener) (addrs []net.Addr) {
	j, ok := l.(*joined)
	if !ok {
		return []net.Addr{l.Addr()}
	}
	for _, one := range j.all[:j.listed] {
		addrs = append(addrs, one.Addr())
	}
	return addrs
}

type joined struct {
	all      []net.Listener
	listed   int
	accepted chan accepted

	closing   sync.Once
	closed    chan struct{}
	accepting sync.WaitGroup
}

// accepted is a result of Accept.
type accepted struct {
	conn net.Conn
	err  error
}

// acceptAt accepts one connection at a time, and the next when a caller of Accept has taken it.
func (j *joined) acceptAt(l net.Listener) {
	for {
		conn, err := l.Accept()
		select {
		case j.accepted <- accepted{conn, err}:
		case <-j.closed:
			if err == nil {
				_ = conn.Close()
			}
			return
		}
	}
}

// Addr implements net.Listener.
func (j *joined) Addr() net.Addr { return j.all[0].Addr() }

// Accept implements net.Listener.
func (j *joined) Accept() (net.Conn, error) {
	select {
	case a := <-j.accepted:
		return a.conn, a.err
	case <-j.closed:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (j *joined) Close() error {
	err := net.ErrClosed
	j.closing.Do(func() {
		close(j.closed)
		err = CloseAll(j.all)
		j.accepting.Wait()
	})
	return err
}

// CloseAll closes listeners.
func CloseAll(listeners []net.Listener) (err error) {
	for _, l := range listeners {
		err = errors.Join(err, l.Close())
	}
	return err
}
