// Package oneport lets gRPC servers and HTTP servers share ports, with or without TLS. Each gets whole connections, so
// that gRPC can run on its own transport, which is faster than that of net/http.
package oneport

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"sync"
	"time"

	"github.com/primebft/prime/internal/sys/chans"
)

// Options are what a Switch is made with.
type Options struct {
	TLS         *tls.Config   // for ports with TLS
	Connections int           // open at once; further ones are closed
	Greeting    time.Duration // for the handshake and the first bytes

	// Ready reports whether gRPC is served. If it is not, connections of gRPC clients are closed: their load balancers
	// avoid an endpoint that they cannot connect to, but not one that fails calls.
	Ready           func() bool
	Refused         func(from net.Addr)            // is called for each connection beyond the limit
	HandshakeFailed func(from net.Addr, err error) // is called for each failed TLS handshake
}

// Port says what a listener accepts.
type Port struct {
	Plain, TLS bool // at least one is set
	GRPC, HTTP bool // likewise
}

// Switch accepts connections, and hands each to the listener of its protocol.
type Switch struct {
	GRPC net.Listener // HTTP/2 at a port without TLS, or at one that serves only gRPC
	// SharedGRPC has the connections of grpc-go clients at a TLS port that also serves HTTP.
	SharedGRPC net.Listener
	HTTP1      net.Listener
	HTTP2      net.Listener // may carry both gRPC calls and other requests; TLS is already removed

	o                          Options
	grpc, shared, http1, http2 *queue
	greeting                   sync.WaitGroup

	mu        sync.Mutex
	closed    chan struct{}
	listeners map[net.Listener]struct{}
	open      map[*counted]struct{}
}

// New makes a Switch that has no port yet.
func New(o Options) *Switch {
	if o.TLS != nil {
		o.TLS = negotiating(o.TLS)
	}
	s := &Switch{o: o, grpc: newQueue(), shared: newQueue(), http1: newQueue(), http2: newQueue(),
		closed: make(chan struct{}), listeners: map[net.Listener]struct{}{}, open: map[*counted]struct{}{}}
	s.GRPC, s.SharedGRPC, s.HTTP1, s.HTTP2 = s.grpc, s.shared, s.http1, s.http2
	return s
}

// Serve accepts from l until it fails, or until StopAccepting or Close, after which it returns nil. It closes l.
func (s *Switch) Serve(l net.Listener, p Port) error {
	defer l.Close()
	if p.TLS && s.o.TLS == nil {
		return errors.New("a port with TLS needs a certificate")
	}
	s.mu.Lock()
	s.listeners[l] = struct{}{}
	s.mu.Unlock()
	for !chans.Closed(s.closed) {
		c, err := l.Accept()
		var passing interface{ Temporary() bool }
		switch {
		case err == nil:
			s.admit(c, p)
		case chans.Closed(s.closed):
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

func (s *Switch) admit(raw net.Conn, p Port) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if chans.Closed(s.closed) || len(s.open) >= s.o.Connections {
		if !chans.Closed(s.closed) {
			s.o.Refused(raw.RemoteAddr())
		}
		raw.Close()
		return
	}
	c := &counted{Conn: raw, s: s}
	s.open[c] = struct{}{}
	s.greeting.Go(func() {
		if !s.greet(c, p) {
			c.Close()
		}
	})
}

// Open is the number of connections.
func (s *Switch) Open() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.open)
}

// StopAccepting closes all ports, and leaves the connections open.
func (s *Switch) StopAccepting() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !chans.Closed(s.closed) {
		close(s.closed)
	}
	for l := range s.listeners {
		l.Close()
	}
}

// Close closes all listeners and connections.
func (s *Switch) Close() {
	s.StopAccepting()
	all := []io.Closer{s.grpc, s.shared, s.http1, s.http2}
	s.mu.Lock()
	for c := range s.open {
		all = append(all, c)
	}
	s.mu.Unlock()
	for _, c := range all {
		c.Close()
	}
	s.greeting.Wait()
}
