package memnet

import (
	"context"
	"io/fs"
	"net"
	"os"
	"syscall"
	"time"

	"github.com/primebft/prime/internal/sys/chans"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/internal/sys/vnet"
)

type listener struct {
	host     *Host
	addr     net.Addr
	backlog  []*stream
	deadline time.Time
	closed   bool
	ready    signal
}

// Listen implements vnet.Network. A Unix socket gets a file, which should be on a memfs.FS, and which a kill leaves.
func (n *Network) Listen(network, address string) (net.Listener, error) {
	if network == "unix" {
		f, err := vfs.OpenWith(address, os.O_CREATE|os.O_EXCL, fs.ModeSocket|0o755)
		if err == nil {
			err = f.Close()
		}
		if err != nil {
			return nil, &net.OpError{Op: "listen", Net: network, Err: err}
		}
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	addr, h, err := n.resolve(network, address)
	switch {
	case err != nil:
		return nil, &net.OpError{Op: "listen", Net: network, Err: err}
	case h.state != running:
		return nil, opError("listen", addr, syscall.ENETDOWN)
	case n.listeners[addr.String()] != nil:
		return nil, opError("listen", addr, syscall.EADDRINUSE)
	}
	l := &listener{host: h, addr: addr}
	n.listeners[addr.String()] = l
	return l, nil
}

// Dial implements vnet.Network. Over TCP it takes one round trip, and tries a host without power again every second.
func (n *Network) Dial(ctx context.Context, from net.Addr, network, address string) (vnet.Stream, error) {
	source, latency := "", time.Duration(0)
	if network != "unix" {
		source = ":0"
		if from != nil {
			source = from.String()
		}
		latency = n.delayBetween(source, address)
	}
	for delay := 2 * latency; ; delay = time.Second {
		if chans.Sleep(ctx, delay) != nil {
			return nil, &net.OpError{Op: "dial", Net: network, Err: ctx.Err()}
		}
		if s, err := n.connect(network, source, address, latency); s != nil || err != nil {
			return s, err
		}
	}
}

// connect returns neither a stream nor an error if there is no answer.
func (n *Network) connect(network, from, to string, latency time.Duration) (vnet.Stream, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	local, here, err := n.resolve(network, from)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: network, Err: err}
	}
	remote, there, err := n.resolve(network, to)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: network, Err: err}
	}
	l := n.listeners[remote.String()]
	unreachable := there.state == poweredOff || time.Now().Before(here.pathTo(there).DownUntil)
	switch {
	case here.state == running && unreachable && network != "unix":
		return nil, nil
	case here.state != running || l == nil: // after any other error, a killed replica would dial from 127.0.0.1
		return nil, opError("dial", remote, syscall.ECONNREFUSED)
	}
	s := &stream{host: here, local: local, latency: latency}
	s.peer = &stream{host: there, local: remote, latency: latency, peer: s}
	n.streams[s], n.streams[s.peer] = true, true
	l.backlog = append(l.backlog, s.peer)
	l.ready.notify()
	return s, nil
}

func (l *listener) Addr() net.Addr { return l.addr }

func (l *listener) Accept() (net.Conn, error) {
	mu := &l.host.net.mu
	mu.Lock()
	defer mu.Unlock()
	for {
		now := time.Now()
		switch {
		case l.closed:
			return nil, opError("accept", l.addr, net.ErrClosed)
		case reached(l.deadline, now):
			return nil, opError("accept", l.addr, os.ErrDeadlineExceeded)
		case len(l.backlog) > 0:
			return pop(&l.backlog), nil
		}
		l.ready.wait(mu, now, l.deadline)
	}
}

// SetDeadline is that of net.TCPListener.
func (l *listener) SetDeadline(t time.Time) error {
	l.host.net.mu.Lock()
	defer l.host.net.mu.Unlock()
	if l.closed {
		return opError("set", l.addr, net.ErrClosed)
	}
	l.deadline = t
	l.ready.notify()
	return nil
}

func (l *listener) Close() error {
	mu := &l.host.net.mu
	mu.Lock()
	if l.closed {
		mu.Unlock()
		return opError("close", l.addr, net.ErrClosed)
	}
	for _, s := range l.backlog {
		s.release()
		s.peer.fail(syscall.ECONNRESET, s.latency)
	}
	l.release()
	mu.Unlock()
	if l.addr.Network() == "unix" {
		_ = vfs.Remove(l.addr.String()) // package net ignores this error, too
	}
	return nil
}

func (l *listener) release() {
	l.closed, l.backlog = true, nil
	delete(l.host.net.listeners, l.addr.String())
	l.ready.notify()
}

// pop removes the first element of a queue.
func pop[T any](queue *[]T) T {
	first := (*queue)[0]
	clear((*queue)[:1])
	*queue = (*queue)[1:]
	return first
}
