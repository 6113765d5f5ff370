package outcomecheck

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"slices"
	"time"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/sys/vnet"
)

// AddClient lets the replayer relay the connections of a client. The key signs only the relay's TLS handshakes.
func (r *Replayer) AddClient(key ed25519.PrivateKey) {
	r.keys.Store(wire.ClientID(client.PublicKey(key)), key)
}

// Listen returns the client listener for the replayer's replica. A correct replica discards a refused update unread, so
// a relay at the replica's address keeps each update first. key returns the replica's current session key.
func (r *Replayer) Listen(address string, key func() (ed25519.PrivateKey, error)) (net.Listener, error) {
	public, err := vnet.Listen("tcp", address)
	if err != nil {
		return nil, err
	}
	host, _, _ := net.SplitHostPort(address) // Listen has parsed it
	inner, err := vnet.Listen("tcp", net.JoinHostPort(host, "0"))
	if err != nil {
		return nil, errors.Join(err, public.Close())
	}
	p := &port{inner.(deadlineListener), public, r, key}
	go func() {
		for conn, err := public.Accept(); err == nil; conn, err = public.Accept() {
			go p.relay(conn)
		}
	}()
	return p, nil
}

type deadlineListener interface {
	net.Listener
	SetDeadline(time.Time) error
}

type port struct {
	deadlineListener
	public   net.Listener
	replayer *Replayer
	key      func() (ed25519.PrivateKey, error)
}

// Close implements net.Listener.
func (p *port) Close() error { return errors.Join(p.public.Close(), p.deadlineListener.Close()) }

// relay serves one connection. After any error it closes the connection, as a Byzantine replica may.
func (p *port) relay(outer net.Conn) {
	defer outer.Close()
	inner, err := vnet.Dial(context.Background(), nil, "tcp", p.Addr().String())
	if err != nil {
		return
	}
	defer inner.Close()
	outer, protocols := peekProtocols(outer)
	if len(protocols) == 0 || slices.Contains(protocols, clientwire.OperatorALPN) {
		go forward(outer, inner)
		forward(inner, outer)
		return
	}
	own, err := p.key()
	if err != nil {
		return
	}
	certificate, _ := clientwire.Certificate(own) // it fails only for other kinds of keys
	settings := clientwire.ServerTLS(certificate)
	settings.NextProtos = protocols
	front := tls.Server(outer, settings)
	if front.Handshake() != nil {
		return
	}
	id, _ := clientwire.PeerKey(front.ConnectionState()) // the handshake has checked it
	if key, known := p.replayer.keys.Load(id); known {
		certificate, _ = clientwire.Certificate(key.(ed25519.PrivateKey))
		settings = clientwire.ClientTLS(certificate, own.Public().(ed25519.PublicKey))
		settings.NextProtos = protocols
		back := tls.Client(inner, settings)
		if back.Handshake() == nil {
			go forward(front, back)
			p.replayer.read(id, io.TeeReader(front, back))
		}
	}
}

func forward(to net.Conn, from io.Reader) {
	_, _ = io.CopyBuffer(to, from, make([]byte, 4096))
	_ = to.Close()
}

// redirected is a connection with another reader and writer.
type redirected struct {
	net.Conn
	in  io.Reader
	out io.Writer
}

func (c redirected) Read(b []byte) (int, error)  { return c.in.Read(b) }
func (c redirected) Write(b []byte) (int, error) { return c.out.Write(b) }

// peekProtocols returns the protocol names in a TLS ClientHello, and a connection that starts with this message again.
func peekProtocols(conn net.Conn) (_ net.Conn, protocols []string) {
	var hello bytes.Buffer
	_ = tls.Server(redirected{conn, io.TeeReader(conn, &hello), io.Discard}, &tls.Config{
		GetConfigForClient: func(h *tls.ClientHelloInfo) (*tls.Config, error) {
			protocols = h.SupportedProtos
			return nil, io.EOF
		},
	}).Handshake()
	return redirected{conn, io.MultiReader(&hello, conn), conn}, protocols
}

// read keeps the updates in a client's frames.
func (r *Replayer) read(id wire.ClientID, frames io.Reader) {
	limits := wire.BatchLimits{Updates: wire.MaxBatchUpdates, UpdateBytes: clientwire.MaxPayload}
	for header := make([]byte, clientwire.HeaderSize); ; {
		if _, err := io.ReadFull(frames, header); err != nil {
			return
		}
		kind, size, invalid := clientwire.ParseHeader(header, clientwire.MaxSubmit)
		body := make([]byte, size)
		if _, err := io.ReadFull(frames, body); err != nil || invalid != nil {
			return
		}
		switch kind {
		case clientwire.KindSubmit:
			if s, n, err := clientwire.SubmitPrefix(body); err == nil {
				r.keep(wire.Batch{{Client: id, Seq: s.Seq, Payload: body[n:], Sig: s.Sig}})
			}
		case clientwire.KindBatch:
			if batch, err := clientwire.ParseBatch(body, id, limits); err == nil {
				r.keep(batch)
			}
		}
	}
}
