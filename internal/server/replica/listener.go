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
	sockets []net.Listener  // one for each local address of the host name; never empty
	gone    bool            // they are closed, and the next lease opens them again
	address string          // where it was to listen; empty: the program gave the socket, which stays where it is
	former  *sharedListener // at the address before the last move; nil: there is none
	admits  *admission
}

func openShared(at string, admits *admission) (*sharedListener, error) {
	sockets, err := address.ListenAll(at, vnet.Listen)
	if err != nil {
		return nil, err
	}
	return &sharedListener{sockets: sockets, address: at, admits: admits}, nil
}

// Addr returns the address of the first socket.
func (l *sharedListener) Addr() net.Addr { return l.sockets[0].Addr() }

// lease gives the sockets, including those at the former address, to the next user that accepts their connections.
func (l *sharedListener) lease() (net.Listener, error) {
	newest, err := l.leaseOwn()
	if err != nil {
		return nil, err
	}
	var former []net.Listener
	if l.former != nil {
		former, err = l.former.leaseOwn()
	}
	if err != nil { // another program has the address by now
		l.former = nil
	}
	return address.Join(newest, former...), nil
}

// leaseOwn gives away the sockets. When a lease is closed, its socket goes on to listen, if the system can interrupt
// an Accept. Otherwise it is closed, too, and the next lease is of another socket at the same address.
func (l *sharedListener) leaseOwn() (leases []net.Listener, err error) {
	if l.gone {
		if err := l.reopen(); err != nil {
			return nil, err
		}
	}
	for _, s := range l.sockets {
		d, ok := s.(interface{ SetDeadline(time.Time) error })
		if !ok || d.SetDeadline(time.Time{}) != nil {
			l.gone = true
			return l.sockets, nil
		}
		leases = append(leases, &lease{Listener: s, interrupt: d.SetDeadline, admits: l.admits})
	}
	return leases, nil
}

// reopen listens again at those of the same addresses that are still available.
func (l *sharedListener) reopen() (failure error) {
	var again []net.Listener
	for _, s := range l.sockets {
		opened, err := vnet.Listen(s.Addr().Network(), s.Addr().String())
		if err != nil {
			failure = err
			continue
		}
		again = append(again, opened)
	}
	if len(again) == 0 {
		return failure
	}
	l.sockets, l.gone = again, false
	return nil
}

// release closes the sockets. The next lease opens the newer ones again.
func (l *sharedListener) release() (err error) {
	if l.former != nil {
		err = l.former.release()
		l.former = nil
	}
	l.gone = true
	if wrong := address.CloseAll(l.sockets); !errors.Is(wrong, net.ErrClosed) {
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
