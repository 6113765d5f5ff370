package oneport

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"slices"
	"time"
)

const (
	handshakeRecord = 22 // the first byte of a TLS connection
	encryptThenMAC  = 22 // a TLS extension that OpenSSL offers and Go does not

	prefaceBytes     = 24 // of HTTP/2
	frameHeaderBytes = 9
	settingBytes     = 6

	settingInitialWindowSize = 4
	settingMaxHeaderListSize = 6
)

// hello is the part of a TLS ClientHello that decides which server gets the connection.
type hello struct{ offersHTTP1, fromOpenSSL bool }

type helloKey struct{}

// negotiating returns c with etcd's preference for HTTP/2. It records each ClientHello in the handshake's context.
func negotiating(c *tls.Config) *tls.Config {
	protocols, choose := []string{"h2", "http/1.1"}, c.GetConfigForClient
	c = c.Clone()
	c.NextProtos = protocols
	c.GetConfigForClient = func(info *tls.ClientHelloInfo) (*tls.Config, error) {
		*info.Context().Value(helloKey{}).(*hello) = hello{offersHTTP1: slices.Contains(info.SupportedProtos, "http/1.1"),
			fromOpenSSL: slices.Contains(info.Extensions, encryptThenMAC)}
		if choose == nil {
			return nil, nil
		}
		chosen, err := choose(info)
		if chosen != nil {
			chosen = chosen.Clone()
			chosen.NextProtos = protocols
		}
		return chosen, err
	}
	return c
}

// greet finds out which protocol a connection uses, and reports whether a server has taken it.
func (s *Switch) greet(raw net.Conn, p Port) bool {
	if raw.SetDeadline(time.Now().Add(s.o.Greeting)) != nil {
		return false
	}
	c, h := &conn{Conn: raw, info: Info{Port: p}}, new(hello)
	first, err := c.peek(1)
	if err != nil {
		return false
	}
	if p.TLS && (!p.Plain || first[0] == handshakeRecord) {
		secure := tls.Server(c, s.o.TLS)
		if err := secure.HandshakeContext(context.WithValue(context.Background(), helloKey{}, h)); err != nil {
			if !errors.Is(err, io.EOF) && !errors.Is(err, net.ErrClosed) {
				s.o.HandshakeFailed(raw.RemoteAddr(), err)
			}
			return false
		}
		state := secure.ConnectionState()
		c = &conn{Conn: secure, info: Info{Port: p, TLS: &state}}
	}
	to := s.route(c, *h)
	if to == nil || raw.SetDeadline(time.Time{}) != nil {
		return false
	}
	select {
	case to.conns <- c:
		return true
	case <-to.closed:
		return false
	}
}

// route chooses the listener for a connection, or nil to close it.
func (s *Switch) route(c *conn, h hello) *queue {
	p := c.info.Port
	first, err := c.peek(4)
	switch {
	case err != nil:
		return nil
	case string(first) != "PRI " && !p.HTTP:
		return nil
	case string(first) != "PRI ":
		return s.http1
	case !p.GRPC, p.HTTP && h.offersHTTP1:
		return s.http2
	case !s.o.Ready():
		return nil
	case !p.HTTP, c.info.TLS == nil:
		return s.grpc
	case !h.fromOpenSSL && hasSettingsOfGRPCGo(c):
		return s.shared
	}
	return s.http2
}

// hasSettingsOfGRPCGo reports whether the first frame has only settings that grpc-go sends. General HTTP/2 clients and
// proxies send others, such as ENABLE_PUSH.
//
// With TLS, etcd serves gRPC calls and other requests on the same connection, which only net/http can do. A grpc-go
// client, such as etcd's own, makes only gRPC calls, so it can have the faster transport. The choice cannot wait for
// the first request, because gRPC clients send none before they have the server's settings.
func hasSettingsOfGRPCGo(c *conn) bool {
	const start = prefaceBytes + frameHeaderBytes
	head, err := c.peek(start)
	if err != nil {
		return false
	}
	length := int(binary.BigEndian.Uint32(head[prefaceBytes:]) >> 8)
	if length > 2*settingBytes || length%settingBytes != 0 {
		return false
	}
	frame, err := c.peek(start + length)
	if err != nil {
		return false
	}
	for setting := range slices.Chunk(frame[start:], settingBytes) {
		if id := binary.BigEndian.Uint16(setting); id != settingInitialWindowSize && id != settingMaxHeaderListSize {
			return false
		}
	}
	return true
}
