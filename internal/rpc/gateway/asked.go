package gateway

import (
	"crypto/tls"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/sys/preauth"
	"github.com/primebft/prime/internal/sys/quota"
	"github.com/primebft/prime/internal/sys/throttle"
)

// mostAsking is how many connections there are, at each port, on which questions are answered. Anybody may open one, so
// they do not take the places of clients, or of links.
const mostAsking = 64

// Asked is the connections on which a replica answers questions (package operator) at one of its ports.
type Asked struct {
	log   *throttle.Log
	conns preauth.List
	// clients has the connections of admitted keys. After a change, all of them ask at once.
	clients preauth.List
	answer  func(net.Conn)
	begun   chan struct{} // closed when there is answer

	mu      sync.Mutex // of closed, and of the first of serving
	closed  bool
	serving sync.WaitGroup // connections that Take has been given
}

// RequestConn is a connection for the requests of operators, peers and readers. Its key may be unlisted.
type RequestConn struct {
	*tls.Conn
	// Known exempts it from eviction by other such connections. The caller must then close it before Asked.Close.
	Known func()
	// Gone is closed when Asked has closed the connection.
	Gone <-chan struct{}

	place *preauth.Conn
	pacer *quota.Pacer // nil if writes are not limited
	party quota.Party
	paced atomic.Int64 // see Paced

	keeper keeper
	kept   atomic.Bool // the connection has a new owner
}

// Pace limits all later writes, or for a nil pacer ends that. No write may be in progress.
func (s *RequestConn) Pace(pacer *quota.Pacer, party quota.Party) { s.pacer, s.party = pacer, party }

// Paced returns the total time that Write has waited for the pacer. Any goroutine may call it.
func (s *RequestConn) Paced() time.Duration { return time.Duration(s.paced.Load()) }

// Write implements net.Conn.
func (s *RequestConn) Write(b []byte) (int, error) {
	if s.pacer == nil {
		return s.Conn.Write(b)
	}
	return s.pacer.Write(s.Gone, s.party, &timedWriter{s, time.Now()}, b)
}

// timedWriter counts the pauses between its writes as waits for the pacer.
type timedWriter struct {
	*RequestConn
	idle time.Time // since when
}

func (w *timedWriter) Write(b []byte) (int, error) {
	w.paced.Add(int64(time.Since(w.idle)))
	defer func() { w.idle = time.Now() }()
	return w.Conn.Write(b)
}

// SetActive says whether a request is being answered. Idle connections are evicted first.
func (s *RequestConn) SetActive(active bool) { s.place.Spoke.Store(active) }

// NewAsked makes one that lets those who ask wait until Begin.
func NewAsked(log *slog.Logger) *Asked {
	return &Asked{log: throttle.New(log), conns: preauth.List{Limit: mostAsking, Share: mostAsking / 2},
		begun: make(chan struct{})}
}

// Begin has answer serve the connections, each until it returns. It is called once.
func (a *Asked) Begin(answer func(net.Conn)) {
	a.answer = answer
	close(a.begun)
}

// Take takes a connection whose handshake is done, and returns at once.
func (a *Asked) Take(conn *tls.Conn) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.closed {
		conn.NetConn().Close()
		return
	}
	a.serving.Go(func() { a.serve(conn.NetConn(), &RequestConn{Conn: conn}, &a.conns) })
}

// serve has the questions on a connection answered. If there are too many, conns evicts one.
func (a *Asked) serve(raw net.Conn, s *RequestConn, conns *preauth.List) {
	defer s.drop(raw)
	h, evicted := conns.Add(raw)
	defer conns.Remove(h)
	if evicted {
		a.log.Warn("too many connections for status and reconfiguration requests; closing one",
			slog.Int("limit", conns.Limit))
	}
	select {
	case <-a.begun:
		s.Known, s.Gone, s.place = func() { conns.Remove(h) }, h.Gone, h
		a.answer(s)
	case <-h.Gone:
	}
}

// Close closes all connections, and waits until nobody answers any more.
func (a *Asked) Close() {
	a.mu.Lock()
	a.closed = true
	a.mu.Unlock()
	a.conns.Close()
	a.clients.Close()
	a.serving.Wait()
}

// placesFor returns the list in which an operator connection at the client port takes a place.
func (g *Gateway) placesFor(conn *tls.Conn) *preauth.List {
	key, err := clientwire.PeerKey(conn.ConnectionState())
	writes := g.cfg.Admit == nil || g.cfg.Admit(key)
	reads := g.cfg.AdmitReader != nil && g.cfg.AdmitReader(key)
	if err == nil && (writes || reads) {
		return &g.asked.clients
	}
	return &g.asked.conns
}
