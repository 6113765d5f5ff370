package proxy

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"sync"

	"github.com/primebft/prime/internal/sys/preauth"
)

// connections limits the open connections. At the limit, the one that has been idle longest is closed, until those that
// have not authenticated hold their share. Then one of those is. An authenticated request is never interrupted.
type connections struct {
	list  preauth.List
	share int

	mu      sync.Mutex
	entries map[net.Conn]*connection
	idled   uint64 // how often a connection has become idle
}

type connection struct {
	*preauth.Conn // Spoke means authenticated
	socket        net.Conn
	idleAt        uint64 // connections.idled when its last request ended; 0 unless it is idle
}

// entryKey is the context key of a request's *connection.
type entryKey struct{}

func newConnections(needsToken bool) *connections {
	c := &connections{list: preauth.List{Limit: maxConnections}, share: maxConnections,
		entries: map[net.Conn]*connection{}}
	if needsToken {
		c.share = newcomerShare
	}
	return c
}

func (c *connections) add(ctx context.Context, conn net.Conn) context.Context {
	socket := conn
	if secure, ok := conn.(*tls.Conn); ok {
		socket = secure.NetConn() // closing a TLS connection can block
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.list.Len() >= c.list.Limit && !c.makeRoom() {
		socket.Close()
		return ctx
	}
	entry, _ := c.list.Add(socket)
	c.entries[conn] = &connection{Conn: entry, socket: socket}
	return context.WithValue(ctx, entryKey{}, c.entries[conn])
}

// makeRoom closes an idle connection, or leaves it to the list to close an unauthenticated one. It returns false if
// there is neither. The caller holds c.mu.
func (c *connections) makeRoom() bool {
	var oldest net.Conn
	unauthenticated, idleAt := 0, c.idled
	for conn, e := range c.entries {
		select {
		case <-e.Gone:
			continue
		default:
		}
		if !e.Spoke.Load() {
			unauthenticated++
		} else if e.idleAt != 0 && e.idleAt <= idleAt {
			oldest, idleAt = conn, e.idleAt
		}
	}
	if oldest == nil || unauthenticated >= c.share {
		return unauthenticated > 0
	}
	c.entries[oldest].socket.Close()
	c.remove(oldest)
	return true
}

func (c *connections) remove(conn net.Conn) {
	c.list.Remove(c.entries[conn].Conn)
	delete(c.entries, conn)
}

func (c *connections) setState(conn net.Conn, state http.ConnState) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch e := c.entries[conn]; {
	case e == nil:
	case state == http.StateIdle:
		c.idled++
		e.idleAt = c.idled
	case state == http.StateClosed:
		c.remove(conn)
	}
}

// beginRequest protects the connection of an authenticated request until it is idle again. http.StateActive would miss
// a pipelined request.
func (c *connections) beginRequest(ctx context.Context) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e, ok := ctx.Value(entryKey{}).(*connection); ok {
		e.Spoke.Store(true)
		e.idleAt = 0
	}
}

// hungUp reports whether the caller of a request has certainly gone. An empty write sends nothing, but fails on a Unix
// socket whose peer has closed.
func hungUp(ctx context.Context) bool {
	e, ok := ctx.Value(entryKey{}).(*connection)
	if !ok || e.socket.LocalAddr().Network() != "unix" {
		return false
	}
	_, err := e.socket.Write(nil)
	return err != nil
}
