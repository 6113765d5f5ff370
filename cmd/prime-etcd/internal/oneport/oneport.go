// Package oneport lets a gRPC server and an HTTP server share ports, with or without TLS. Each gets whole connections,
// so that gRPC runs on its own transport, which is faster than that of net/http.
package oneport

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"sync"
	"time"
)

// Options are what a Switch is made with.
type Options struct {
	TLS         *tls.Config   // nil: plain
	Connections int           // open at once; further ones are closed
	Greeting    time.Duration // for the handshake and the first bytes
	Refused     func()        // is told of each connection beyond the limit
}

// Switch accepts connections, and hands each to the listener of its protocol.
type Switch struct {
	GRPC, HTTP net.Listener // of connections that begin as HTTP/2 does, and of all others

	o          Options
	grpc, http *queue
	greeting   sync.WaitGroup

	mu        sync.Mutex
	closed    chan struct{}
	listeners map[net.Listener]struct{}
	open      map[*counted]struct{}
}

// New makes a Switch that has no port yet.
func New(o Options) *Switch {
	if o.TLS != nil {
		o.TLS = preferHTTP1(o.TLS)
	}
	s := &Switch{o: o, grpc: newQueue(), http: newQueue(), closed: make(chan struct{}),
		listeners: map[net.Listener]struct{}{}, open: map[*counted]struct{}{}}
	s.GRPC, s.HTTP = s.grpc, s.http
	return s
}

// preferHTTP1 leaves HTTP/2 to clients that offer nothing else, as those of gRPC do. Browsers and curl offer both.
func preferHTTP1(c *tls.Config) *tls.Config {
	c = c.Clone()
	c.NextProtos = []string{"http/1.1", "h2"}
	if choose := c.GetConfigForClient; choose != nil {
		c.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			chosen, err := choose(hello)
			if chosen == nil || err != nil {
				return nil, err
			}
			return preferHTTP1(chosen), nil
		}
	}
	return c
}

// Serve accepts from l until it fails, or until Close, after which it returns nil. It closes l.
func (s *Switch) Serve(l net.Listener) error {
	defer l.Close()
	s.mu.Lock()
	s.listeners[l] = struct{}{}
	s.mu.Unlock()
	for !s.isClosed() {
		c, err := l.Accept()
		var passing interface{ Temporary() bool }
		switch {
		case err == nil:
			s.admit(c)
		case s.isClosed():
		case errors.As(err, &passing) && passing.Temporary(): // out of descriptors, say
			select {
			case <-time.After(50 * time.Millisecond):
			case <-s.closed:
			}
		default:
			return err
		}
	}
	return nil
}

func (s *Switch) isClosed() bool {
	select {
	case <-s.closed:
		return true
	default:
		return false
	}
}

func (s *Switch) admit(raw net.Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.isClosed() || len(s.open) >= s.o.Connections {
		if s.o.Refused != nil {
			s.o.Refused()
		}
		raw.Close()
		return
	}
	c := &counted{Conn: raw, s: s}
	s.open[c] = struct{}{}
	s.greeting.Go(func() {
		if !s.greet(c) {
			c.Close()
		}
	})
}

// greet finds out what a connection speaks, and reports whether a server has taken it.
func (s *Switch) greet(raw net.Conn) bool {
	if raw.SetDeadline(time.Now().Add(s.o.Greeting)) != nil {
		return false
	}
	c := &conn{Conn: raw, first: make([]byte, 4)}
	if s.o.TLS != nil {
		secure := tls.Server(raw, s.o.TLS)
		if secure.HandshakeContext(context.Background()) != nil {
			return false
		}
		state := secure.ConnectionState()
		c.Conn, c.state = secure, &state
	}
	if _, err := io.ReadFull(c.Conn, c.first); err != nil || raw.SetDeadline(time.Time{}) != nil {
		return false
	}
	to := s.http
	if string(c.first) == "PRI " {
		to = s.grpc
	}
	select {
	case to.conns <- c:
		return true
	case <-to.closed:
		return false
	}
}

// Open is the number of connections.
func (s *Switch) Open() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.open)
}

// Close closes all listeners and connections.
func (s *Switch) Close() {
	all := []io.Closer{s.grpc, s.http}
	s.mu.Lock()
	if !s.isClosed() {
		close(s.closed)
	}
	for l := range s.listeners {
		all = append(all, l)
	}
	for c := range s.open {
		all = append(all, c)
	}
	s.mu.Unlock()
	for _, c := range all {
		c.Close()
	}
	s.greeting.Wait()
}
