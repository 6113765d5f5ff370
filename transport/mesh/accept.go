package mesh

import (
	"context"
	"crypto/ed25519"
	"crypto/hmac"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net"
	"time"

	"github.com/primebft/prime/internal/sys/preauth"
	"github.com/primebft/prime/internal/sys/throttle"
	"github.com/primebft/prime/internal/sys/vnet"
	"github.com/primebft/prime/transport"
	"github.com/primebft/prime/transport/internal/identity"
)

// greetingSize is the most that is read from a connection before it is known whose it is: a ClientHello has about 1.7 KB,
// all else of a handshake less than 1 KB.
const greetingSize = 6 << 10

// errTooMuch ends a handshake that is longer than any correct one.
var errTooMuch = errors.New("the handshake exceeds the size limit")

// errTooOften ends a handshake because there were too many of its kind.
var errTooOften = errors.New("too many handshakes from this peer")

// errCrowded ends a handshake without a valid knock because there were too many of those from its address.
var errCrowded = errors.New("too many unauthenticated handshakes from this address")

// errAskedTooOften ends a handshake of somebody who asks because there were too many of those from its address.
var errAskedTooOften = errors.New("too many handshakes from this address for status and reconfiguration requests")

// guarded is a connection that can be read only so far until it is known whose it is.
type guarded struct {
	net.Conn
	visitor *visitor
	left    int
	trusted bool
}

func (g *guarded) Read(b []byte) (int, error) {
	if g.trusted {
		return g.Conn.Read(b)
	}
	if g.left == 0 {
		return 0, errTooMuch
	}
	n, err := g.Conn.Read(b[:min(len(b), g.left)])
	g.left -= n
	return n, err
}

// acceptLoop takes connections until the mesh is closed.
func (m *Mesh) acceptLoop() {
	config := identity.Accept(m.cert, alpn, m.known)
	config.GetConfigForClient = m.onClientHello
	pause := backoff{least: 5 * time.Millisecond, most: time.Second}
	for {
		raw, err := m.listener.Accept()
		if m.ctx.Err() != nil {
			if err == nil {
				_ = raw.Close()
			}
			return
		}
		if err != nil {
			// Out of descriptors, most likely: wait for some to come back.
			m.warn(0, "cannot accept connections", slog.String("cause", err.Error()))
			select {
			case <-time.After(pause.next()):
			case <-m.ctx.Done():
			}
			continue
		}
		pause.reset()
		v := m.gate.admit(raw)
		if v == nil {
			m.strangers.Add(1)
			m.resolver.hurry()
			m.warn(0, "connection from an address at which no peer is configured", slog.String("address", raw.RemoteAddr().String()))
			_ = raw.Close()
			continue
		}
		m.wg.Go(func() { m.greet(v, config) })
	}
}

// greet shakes hands with whoever has connected.
func (m *Mesh) greet(v *visitor, config *tls.Config) {
	defer m.gate.leave(v)
	stop := context.AfterFunc(m.ctx, func() { _ = v.conn.Close() })
	defer stop()
	guard := &guarded{Conn: v.conn, visitor: v, left: greetingSize}
	conn := tls.Server(guard, config)
	_ = v.conn.SetDeadline(time.Now().Add(m.o.Network.Handshake)) // an error shows in the handshake
	peer, lane, err := m.identify(conn)
	if err == nil {
		guard.trusted = true
		err = v.conn.SetDeadline(time.Time{})
	}
	if err == nil && lane == nil {
		if stop() { // the mesh is not closed
			m.o.Questions.Take(conn)
		}
		return
	}
	if err == nil && !lane.peer.dials() {
		lane.install(m.newLink(conn, v.conn))
		return
	}
	if err == nil {
		lane.called()
		linger(v.conn)
		return
	}
	if m.ctx.Err() == nil {
		m.refuse(peer, v, err)
	}
	linger(v.conn)
}

// identify learns who is at the other end and what the connection is for. The peer is 0 while it is not certain. A
// connection without a lane is for questions, which anybody may ask.
func (m *Mesh) identify(conn *tls.Conn) (peer int, l *lane, err error) {
	if err := conn.HandshakeContext(m.ctx); err != nil {
		return 0, nil, err
	}
	if m.o.Questions.asked(conn.ConnectionState().NegotiatedProtocol) {
		return 0, nil, nil
	}
	key, ok := conn.ConnectionState().PeerCertificates[0].PublicKey.(ed25519.PublicKey)
	if !ok || !m.known(key) {
		return 0, nil, identity.ForeignKey{Got: key}
	}
	peer = m.byKey[[32]byte(key)]
	theirs, err := readHello(conn)
	if err != nil {
		return peer, nil, err
	}
	err = theirs.mismatch(m.own, peer)
	if err != nil {
		_, _ = conn.Write(theirs.reply(m.own, refused).encode()) // as a courtesy
		return peer, nil, err
	}
	l = m.peers[peer].lane(theirs.class)
	m.tune(conn.NetConn().(*guarded).Conn, l.class)
	_, err = conn.Write(theirs.reply(m.own, welcome).encode())
	return peer, l, err
}

// onClientHello decides, before the first costly operation, whether a handshake may go on.
func (m *Mesh) onClientHello(hello *tls.ClientHelloInfo) (*tls.Config, error) {
	v := hello.Conn.(*guarded).visitor
	allowed := func() bool { return m.resolver.allows(addrPort(v.conn.RemoteAddr()).Addr(), time.Now()) }
	if m.o.Questions.asked(hello.SupportedProtos...) {
		if !m.gate.ask(v, time.Now()) || !allowed() {
			return nil, errAskedTooOften
		}
		m.Charge(0, handshakeBytes)
		return m.o.Questions.TLS, nil
	}
	for _, protocol := range hello.SupportedProtos {
		id := knocker(protocol)
		if id == 0 {
			continue
		}
		if id < len(m.peers) && m.peers[id] != nil {
			want := m.peers[id].secret.knock(id, m.o.Self, addrPort(v.conn.RemoteAddr()))
			if hmac.Equal([]byte(want), []byte(protocol)) {
				if !m.gate.promote(v, id, time.Now()) {
					return nil, errTooOften
				}
				m.Charge(id, handshakeBytes)
				return nil, nil
			}
		}
		break // one attempt is enough
	}
	if !m.gate.anonymous(v, time.Now()) || !allowed() {
		return nil, errCrowded
	}
	m.Charge(0, handshakeBytes)
	return nil, nil
}

// refuse counts and logs a handshake that failed.
func (m *Mesh) refuse(peer int, v *visitor, err error) {
	address := slog.String("address", v.conn.RemoteAddr().String())
	cause := slog.String("cause", throttle.Clip(err.Error()))
	if peer == 0 {
		peer = v.peer
	}
	if peer == 0 {
		level, text := slog.LevelWarn, "refused a handshake from a peer's address"
		if preauth.HungUp(err) {
			level, text = slog.LevelInfo, "a caller at a peer's address closed its connection during the handshake"
		}
		m.log.Say(level, 0, text, address, cause)
		return
	}
	m.peers[peer].refused.Add(1)
	if errors.Is(err, errHello) {
		m.peers[peer].lane(transport.Timely).blame(err)
	}
	m.warn(peer, "refused a handshake", address, cause)
}

// linger lets the peer read why it was refused: closing a connection with unread bytes would reset it.
func linger(raw net.Conn) {
	defer raw.Close()
	if tcp, ok := raw.(vnet.Stream); ok && tcp.CloseWrite() == nil {
		_ = raw.SetReadDeadline(time.Now().Add(time.Second))
		_, _ = io.CopyN(io.Discard, raw, greetingSize)
	}
}
