package replica

import (
	"errors"
	"net"
	"sync"
	"time"

	"github.com/primebft/prime/internal/sys/address"
	"github.com/primebft/prime/internal/sys/vnet"
)

// sharedListener is a socket that listens for as long as the replica lives, while who takes its connections changes
// with the epoch.
type sharedListener struct {
	net.Listener
	gone    bool            // it is closed, and the next lease opens it again
	address string          // where it was to listen; empty: the program gave the socket, which stays where it is
	former  *sharedListener // at the address before the last move; nil: there is none
	admits  *admission
}

func openShared(at string, admits *admission) (*sharedListener, error) {
	l, err := address.Listen(at)
	if err != nil {
		return nil, err
	}
	return &sharedListener{Listener: l, address: at, admits: admits}, nil
}

// lease gives the socket to whoever takes its connections next, and with it the one at the former address.
func (l *sharedListener) lease() (net.Listener, error) {
	newest, err := l.leaseOne()
	if err != nil || l.former == nil {
		return newest, err
	}
	former, err := l.former.leaseOne()
	if err != nil { // another program has the address by now
		l.former = nil
		return newest, nil
	}
	return join(newest, former), nil
}

// leaseOne gives away one socket. When the lease is closed, the socket goes on to listen, if the system can interrupt
// an Accept. Otherwise it is closed, too, and the next lease is of another socket at the same address.
func (l *sharedListener) leaseOne() (net.Listener, error) {
	if l.gone {
		again, err := vnet.Listen(l.Addr().Network(), l.Addr().String())
		if err != nil {
			return nil, err
		}
		l.Listener, l.gone = again, false
	}
	d, ok := l.Listener.(interface{ SetDeadline(time.Time) error })
	if ok && d.SetDeadline(time.Time{}) == nil {
		return &lease{Listener: l.Listener, interrupt: d.SetDeadline, admits: l.admits}, nil
	}
	l.gone = true
	return l.Listener, nil
}

// release closes the sockets. The next lease opens the newer one again.
func (l *sharedListener) release() (err error) {
	if l.former != nil {
		err = l.former.release()
		l.former = nil
	}
	l.gone = true
	if wrong := l.Close(); !errors.Is(wrong, net.ErrClosed) {
		err = errors.Join(err, wrong)
	}
	return err
}

// lease is a socket until it is given back.
type lease struct {
	net.Listener
	interrupt func(time.Time) error
	admits    *admission

	mu     sync.Mutex
	closed bool
}

// Accept implements net.Listener.
func (l *lease) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	for err != nil && l.admits.exhausted(err) || err == nil && l.admits.refuses(c) {
		if err == nil {
			_ = c.Close()
		}
		c, err = l.Listener.Accept()
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.closed {
		return c, err
	}
	if err == nil { // it calls again, and finds who comes next
		err = c.Close()
	}
	return nil, errors.Join(net.ErrClosed, err)
}

// Close implements net.Listener.
func (l *lease) Close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return net.ErrClosed
	}
	l.closed = true
	return l.interrupt(time.Unix(1, 0))
}
