package gateway

import (
	"bufio"
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"errors"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/sys/preauth"
)

const (
	// idleTime is how long a connection may be idle in all. Requests do not extend it, so a revoked key loses its place.
	idleTime = time.Minute
	// idleRate is how many requests a second of one idle connection are answered.
	idleRate = 50
)

// errLeft ends the reading of a session after both Leave frames.
var errLeft = errors.New("the session has ended with its epoch")

// Idle holds a replica's connections between the session of one epoch and that of a later one, so that a change costs
// no TLS handshakes:
//
//	in session --(both sides send Leave)--> idle --(a request for a session is admitted)--> in session
//
// An idle connection has no rights. The running gateway answers each of its requests, and judges the next Hello as on a
// new connection. Between two gateways the requests wait.
type Idle struct {
	ctx     context.Context
	conns   preauth.List
	serving sync.WaitGroup

	mu      sync.Mutex
	running *Gateway      // nil between two epochs
	started chan struct{} // closed and replaced when a gateway starts
}

// NewIdle returns places for limit connections. All are closed when ctx ends.
func NewIdle(ctx context.Context, limit int) *Idle {
	i := &Idle{ctx: ctx, conns: preauth.List{Limit: limit}, started: make(chan struct{})}
	context.AfterFunc(ctx, i.conns.Close)
	return i
}

// Wait returns when no connection is served any more. Call it after ctx has ended, and all gateways are closed.
func (i *Idle) Wait() { i.serving.Wait() }

// setRunning directs requests to a gateway, or for nil makes them wait. i may be nil.
func (i *Idle) setRunning(g *Gateway) {
	if i == nil {
		return
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	i.running = g
	close(i.started)
	i.started = make(chan struct{})
}

// await returns the running gateway, or nil if gone is closed first. The caller must call its serving.Done.
func (i *Idle) await(gone <-chan struct{}) *Gateway {
	for {
		i.mu.Lock()
		g, started := i.running, i.started
		if g != nil {
			g.serving.Add(1)
			i.mu.Unlock()
			return g
		}
		i.mu.Unlock()
		select {
		case <-started:
		case <-gone:
			return nil
		}
	}
}

// keeper takes over the connections of one gateway. It does not refer to that gateway, which they outlast.
type keeper struct {
	idle *Idle             // nil: connections end with their session
	key  ed25519.PublicKey // that the replica has proved on them
}

// keep takes over a connection of the client port that no other goroutine uses. in may have read ahead.
func (k keeper) keep(conn *tls.Conn, in *bufio.Reader) {
	m := conn.NetConn().(*meter)
	m.pacer = nil // see RequestConn.Pace
	_ = conn.SetDeadline(time.Time{})
	place, _ := k.idle.conns.Add(m.Conn)
	life, expire := context.WithTimeout(context.Background(), idleTime)
	stop := context.AfterFunc(life, func() { k.idle.conns.End(place) })
	s := &RequestConn{Conn: conn, Gone: place.Gone, place: place, keeper: k, Known: func() {
		stop()
		expire()
		k.idle.conns.Remove(place)
	}}
	k.idle.serving.Go(func() {
		defer s.Known()
		defer s.drop(m.Conn)
		for pace := rate.NewLimiter(idleRate, idleRate); pace.Wait(life) == nil && s.answerIdle(in); {
		}
	})
}

// answerIdle has one request answered, or serves the session that it begins. It reports whether s is still idle.
func (s *RequestConn) answerIdle(in *bufio.Reader) bool {
	if _, err := in.Peek(1); err != nil {
		return false
	}
	g := s.keeper.idle.await(s.Gone)
	if g == nil {
		return false
	}
	defer g.serving.Done()
	if !g.keeper.key.Equal(s.keeper.key) { // the peer would attribute the answers to a retired key
		return false
	}
	session, err := g.cfg.AnswerIdle(s, in)
	if err != nil {
		return false
	}
	if session {
		g.resume(s, in)
	}
	return !session
}

// resume serves the next session of an idle connection.
func (g *Gateway) resume(idle *RequestConn, in *bufio.Reader) {
	ctx, cancel := context.WithTimeout(context.Background(), g.cfg.HandshakeTimeout)
	defer cancel()
	m := idle.NetConn().(*meter)
	s := &session{g: g, raw: m.Conn, conn: idle.Conn, in: in}
	s.client, _ = clientwire.PeerKey(s.conn.ConnectionState()) // the handshake has checked it
	s.party = g.partyOf(s)
	if g.cfg.Pacer != nil && g.cfg.Paced(s.client) {
		m.pacer, m.party, m.gone = g.cfg.Pacer, s.party, ctx.Done()
	}
	deadline, _ := ctx.Deadline()
	_ = s.raw.SetDeadline(deadline) // if the connection is closed, begin fails
	if err := s.begin(ctx, m); err != nil {
		g.refused(s.raw, err)
		return
	}
	idle.Known()
	idle.kept.Store(true)
	s.run()
}

// CanKeep reports whether Keep may be called. It may not at the peer port.
func (s *RequestConn) CanKeep() bool { return s.keeper.idle != nil }

// Keep makes the connection idle, after a session of package reader. The caller must not use it or in any more, but may
// still call Close, which then does nothing.
func (s *RequestConn) Keep(in *bufio.Reader) {
	s.kept.Store(true)
	s.keeper.keep(s.Conn, in)
}

// Close implements net.Conn.
func (s *RequestConn) Close() error { return s.drop(s.Conn) }

// drop closes a layer of the connection, unless that has a new owner.
func (s *RequestConn) drop(layer interface{ Close() error }) error {
	if s.kept.Load() {
		return nil
	}
	return layer.Close()
}
