package proxy

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/primebft/prime/cmd/prime/internal/longpoll"
)

// Limits of connections.
const (
	maxConnections = 2048
	newcomerShare  = 512 // connections without a token that may displace idle ones
	maxHeader      = 8 << 10
	readTimeout    = 10 * time.Second // for a whole request
	writeTimeout   = readTimeout + longpoll.MaxWait + maxTimeout + 10*time.Second
	idleTimeout    = 2 * time.Minute
	drainTime      = 5 * time.Second // for the requests in progress at a shutdown
)

// Serve answers requests until the context ends, and then closes the listener and the proxy. A request that does not
// finish in time is still told what became of its update.
func (p *Proxy) Serve(ctx context.Context, l net.Listener, log *slog.Logger) error {
	server := newServer(p, p.open, log)
	defer server.Close()
	ctx, cancel := context.WithCancel(ctx)
	var prober sync.WaitGroup
	defer prober.Wait()
	defer cancel()
	prober.Go(func() { p.probeWhenSilent(ctx) })
	failed := make(chan error, 1)
	go func() { failed <- server.Serve(l) }()
	select {
	case err := <-failed:
		return errors.Join(err, p.Close())
	case <-ctx.Done():
	}
	p.endServe()
	drain(server)
	err := p.Close()
	drain(server)
	<-failed
	return err
}

func newServer(handler http.Handler, open *connections, log *slog.Logger) *http.Server {
	return &http.Server{Handler: handler, ConnContext: open.add, ConnState: open.setState,
		ReadTimeout: readTimeout, WriteTimeout: writeTimeout, IdleTimeout: idleTimeout, MaxHeaderBytes: maxHeader,
		DisableGeneralOptionsHandler: true, ErrorLog: slog.NewLogLogger(log.Handler(), slog.LevelDebug)}
}

func drain(server *http.Server) {
	ctx, cancel := context.WithTimeout(context.Background(), drainTime)
	defer cancel()
	_ = server.Shutdown(ctx) // Serve closes what remains
}
