package oneport

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"sync"

	"google.golang.org/grpc/credentials"
)

// counted is a connection that takes one of the Switch's places until it is closed.
type counted struct {
	net.Conn
	s *Switch
}

func (c *counted) Close() error {
	c.s.mu.Lock()
	delete(c.s.open, c)
	c.s.mu.Unlock()
	return c.Conn.Close()
}

// conn is a connection whose first bytes are read a second time.
type conn struct {
	net.Conn
	first []byte
	info  Info
}

// Info describes a connection that came from a Switch.
type Info struct {
	Port Port
	TLS  *tls.ConnectionState // nil: there was no handshake
}

// peek returns the first n bytes of the connection. Read returns them again.
func (c *conn) peek(n int) ([]byte, error) {
	if have := len(c.first); have < n {
		c.first = append(c.first, make([]byte, n-have)...)
		if _, err := io.ReadFull(c.Conn, c.first[have:]); err != nil {
			return nil, err
		}
	}
	return c.first[:n], nil
}

func (c *conn) Read(p []byte) (int, error) {
	if len(c.first) == 0 {
		return c.Conn.Read(p)
	}
	n := copy(p, c.first)
	c.first = c.first[n:]
	return n, nil
}

// CloseWrite lets net/http end a refusal before it drops the unread request, which resets the connection.
func (c *conn) CloseWrite() error {
	inner := c.Conn
	if plain, ok := inner.(*counted); ok {
		inner = plain.Conn
	}
	if half, ok := inner.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return errors.ErrUnsupported
}

// Describe returns the zero Info for a connection that did not come from a Switch.
func Describe(c net.Conn) Info {
	if c, ok := c.(*conn); ok {
		return c.info
	}
	return Info{}
}

// queue is a listener of connections that were accepted elsewhere.
type queue struct {
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

func newQueue() *queue { return &queue{conns: make(chan net.Conn), closed: make(chan struct{})} }

func (q *queue) Accept() (net.Conn, error) {
	select {
	case c := <-q.conns:
		return c, nil
	case <-q.closed:
		return nil, net.ErrClosed
	}
}

func (q *queue) Close() error {
	q.once.Do(func() { close(q.closed) })
	return nil
}

func (q *queue) Addr() net.Addr { return &net.TCPAddr{} }

// Credentials tell a gRPC server of the handshake that the Switch has made, as credentials.TLSInfo.
type Credentials struct{}

// ServerHandshake reads and writes nothing.
func (Credentials) ServerHandshake(c net.Conn) (net.Conn, credentials.AuthInfo, error) {
	state := Describe(c).TLS
	if state == nil {
		return c, nil, nil
	}
	level := credentials.CommonAuthInfo{SecurityLevel: credentials.PrivacyAndIntegrity}
	return c, credentials.TLSInfo{State: *state, CommonAuthInfo: level}, nil
}

// ClientHandshake fails.
func (Credentials) ClientHandshake(context.Context, string, net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return nil, nil, errors.New("these credentials are a server's")
}

// Info names no protocol: that depends on the connection.
func (Credentials) Info() credentials.ProtocolInfo { return credentials.ProtocolInfo{} }

// Clone returns c, which has no state.
func (c Credentials) Clone() credentials.TransportCredentials { return c }

// OverrideServerName does nothing.
func (Credentials) OverrideServerName(string) error { return nil }
