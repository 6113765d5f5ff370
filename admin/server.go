package admin

import (
	"errors"
	"log/slog"
	"net"
	"net/http"
	"time"

	"github.com/primebft/prime/follow"
	"github.com/primebft/prime/internal/sys/defaultlog"
	"github.com/primebft/prime/internal/sys/preauth"
)

// What whoever can connect can make a Server do.
const (
	mostConns  = 32               // connections at once; for one more, one of the address that has most is closed
	mostHeader = 8 << 10          // bytes of a request's header; there is no body
	readTime   = 5 * time.Second  // for a request to arrive
	writeTime  = 30 * time.Second // for an answer to leave
	idleTime   = 90 * time.Second // of a connection between two requests: those of a scraper are a minute apart at most
)

// Server serves a Handler by itself, within limits.
type Server struct {
	http     http.Server
	listener *listener
	served   chan struct{}
}

// Serve begins to answer at a listener, which it closes in the end. If log is nil, warnings go to slog.Default().
// It accepts the given host names in addition to those that [Handler] accepts.
func Serve(l net.Listener, r Replica, log *slog.Logger, hosts ...string) *Server {
	callers := newListener(l)
	source := newSource(r)
	source.callers = &callers.callers
	return newServer(callers, source.handler(), log, hosts)
}

// ServeFollower is [Serve] for the endpoints of [FollowerHandler].
func ServeFollower(l net.Listener, f *follow.Follower, log *slog.Logger, hosts ...string) *Server {
	return newServer(newListener(l), followerMux(f), log, hosts)
}

func newListener(l net.Listener) *listener {
	return &listener{Listener: l, callers: preauth.List{Limit: mostConns, Share: mostConns / 2}}
}

func newServer(callers *listener, h http.Handler, log *slog.Logger, hosts []string) *Server {
	log = defaultlog.Or(log)
	s := &Server{served: make(chan struct{}), listener: callers, http: http.Server{
		ReadTimeout: readTime, WriteTimeout: writeTime, IdleTimeout: idleTime, MaxHeaderBytes: mostHeader,
		ErrorLog:  slog.NewLogLogger(log.Handler(), slog.LevelDebug), // it tells of what strangers do wrong
		Handler:   checkHost(newTurns().limit(h), hosts...),
		ConnState: noteState,
	}}
	go func() {
		defer close(s.served)
		if err := s.http.Serve(callers); !errors.Is(err, http.ErrServerClosed) {
			log.Warn("admin endpoint stopped serving", "why", err)
		}
	}()
	return s
}

// Close ends it at once, with its connections.
func (s *Server) Close() error {
	err := s.http.Close()
	<-s.served
	return err
}

// listener takes every connection. When there are too many, an older one gives way, so nobody keeps others out by
// holding connections.
type listener struct {
	net.Listener
	callers preauth.List
}

// Accept implements net.Listener.
func (l *listener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	place, _ := l.callers.Add(conn)
	return &caller{Conn: conn, list: &l.callers, place: place}, nil
}

// caller is a connection with its place among all.
type caller struct {
	net.Conn
	list  *preauth.List
	place *preauth.Conn
}

// Close implements net.Conn.
func (c *caller) Close() error {
	c.list.Remove(c.place)
	return c.Conn.Close()
}

// noteState says which connections have a request: the others give way first.
func noteState(conn net.Conn, state http.ConnState) {
	if c, ok := conn.(*caller); ok {
		c.place.Spoke.Store(state == http.StateActive)
	}
}
