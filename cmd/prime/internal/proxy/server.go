package proxy

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/primebft/prime/internal/sys/preauth"
)

// Limits of connections.
const (
	maxConnections = 2048
	maxHeader      = 8 << 10
	readTimeout    = 10 * time.Second // for a whole request
	writeTimeout   = readTimeout + maxTimeout + 10*time.Second
	idleTimeout    = 2 * time.Minute
	drainTime      = 5 * time.Second // for the requests in progress at a shutdown
)

// Serve answers requests until the context ends, and then closes the listener and the proxy. A request that does not
// finish in time is still told what became of its update.
func (p *Proxy) Serve(ctx context.Context, l net.Listener, log *slog.Logger) error {
	server := &http.Server{Handler: p, ConnContext: p.open.add, ConnState: p.open.removeClosed,
		ReadTimeout: readTimeout, WriteTimeout: writeTimeout, IdleTimeout: idleTimeout, MaxHeaderBytes: maxHeader,
		DisableGeneralOptionsHandler: true, ErrorLog: slog.NewLogLogger(log.Handler(), slog.LevelDebug)}
	defer server.Close()
	failed := make(chan error, 1)
	go func() { failed <- server.Serve(l) }()
	select {
	case err := <-failed:
		return errors.Join(err, p.Close())
	case <-ctx.Done():
	}
	drain(server)
	err := p.Close()
	drain(server)
	<-failed
	return err
}

func drain(server *http.Server) {
	ctx, cancel := context.WithTimeout(context.Background(), drainTime)
	defer cancel()
	_ = server.Shutdown(ctx) // Serve closes what remains
}

// connections limits the open connections. At the limit, one that has never shown the token is closed first, so a peer
// without the token cannot displace callers.
type connections struct {
	list    preauth.List
	entries sync.Map // from a net.Conn to its *preauth.Conn
}

// entryKey is the context key of a connection's *preauth.Conn.
type entryKey struct{}

func (c *connections) add(ctx context.Context, conn net.Conn) context.Context {
	socket := conn
	if secure, ok := conn.(*tls.Conn); ok {
		socket = secure.NetConn() // closing a TLS connection can block
	}
	entry, _ := c.list.Add(socket)
	c.entries.Store(conn, entry)
	return context.WithValue(ctx, entryKey{}, entry)
}

func (c *connections) removeClosed(conn net.Conn, state http.ConnState) {
	if state != http.StateClosed {
		return
	}
	if entry, ok := c.entries.LoadAndDelete(conn); ok {
		c.list.Remove(entry.(*preauth.Conn))
	}
}

func markAuthenticated(ctx context.Context) {
	if entry, ok := ctx.Value(entryKey{}).(*preauth.Conn); ok {
		entry.Spoke.Store(true)
	}
}
