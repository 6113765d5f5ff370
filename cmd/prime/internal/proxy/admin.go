package proxy

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync"

	"github.com/primebft/prime/cmd/internal/commandline"
	"github.com/primebft/prime/internal/sys/address"
	"github.com/primebft/prime/internal/sys/errkind"
)

// maxAdminConnections is separate from maxConnections, so that peers of the admin endpoint cannot displace callers.
const maxAdminConnections = 64

// OpenAdmin starts to listen on the admin endpoint. It returns nil if there is none.
func (e Endpoint) OpenAdmin() (net.Listener, error) {
	if e.Admin == "" || e.Admin == "off" {
		return nil, nil
	}
	_, port, err := net.SplitHostPort(e.Admin)
	if err == nil {
		_, err = net.LookupPort("tcp", port)
	}
	if err != nil || port == "" {
		return nil, commandline.UsageError(fmt.Errorf(
			"--admin: invalid address %q; specify HOST:PORT, such as 127.0.0.1:8300", e.Admin))
	}
	l, err := address.Listen(e.Admin)
	if err != nil {
		return nil, fmt.Errorf("--admin: %w; specify a free port of this machine", err)
	}
	return l, nil
}

// ServeAdmin serves /readyz and /metrics without a token, until stop is called. No request on l reaches the cluster.
// hosts lists names that the Host header may have on a loopback address.
func (p *Proxy) ServeAdmin(l net.Listener, log *slog.Logger, hosts ...string) (stop func()) {
	open := newConnections(false)
	open.list.Limit = maxAdminConnections
	server := newServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		to := findRoute(r.URL.Path)
		if to.handle != nil {
			to = route{operation: opOther}
		}
		p.answer(w, r, to, func(p *Proxy, w http.ResponseWriter, r *http.Request, to route) error {
			if rebound(r, hosts...) {
				return errHost
			}
			return p.serveAdmin(w, r, to)
		})
	}), open, log)
	var serving sync.WaitGroup
	serving.Go(func() {
		if err := server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
			log.Error("cannot serve metrics and readiness; restart the proxy", "error", err)
		}
	})
	return func() {
		server.Close()
		serving.Wait()
	}
}

var errHost = errkind.Mark(errors.New(address.ReboundText), errBrowser)

// rebound reports whether a web page may have sent the request by DNS rebinding. Without TLS, it has no header that
// shows its origin.
func rebound(r *http.Request, own ...string) bool {
	local, _ := r.Context().Value(http.LocalAddrContextKey).(net.Addr)
	return r.TLS == nil && address.Rebound(local, r.Host, own...)
}

func (p *Proxy) serveAdmin(w http.ResponseWriter, r *http.Request, to route) error {
	if to.operation == opOther {
		return errAdminOnly
	}
	if err := to.checkMethod(w, r); err != nil {
		return err
	}
	return p.report(w, r, to.operation)
}

// report serves /metrics or /readyz.
func (p *Proxy) report(w http.ResponseWriter, r *http.Request, op operation) error {
	if op == opMetrics {
		p.metrics.handler.ServeHTTP(w, r)
		return nil
	}
	if err := p.checkReady(); err != nil {
		return err
	}
	respond(w, http.StatusOK, typeText, []byte("ready\n"))
	return nil
}
