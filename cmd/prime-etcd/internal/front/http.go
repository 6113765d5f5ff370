package front

import (
	"cmp"
	"context"
	"encoding/json"
	"expvar"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"path"
	"slices"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/version"
	"go.etcd.io/etcd/pkg/v3/debugutil"
	"go.etcd.io/etcd/pkg/v3/httputil"

	"github.com/primebft/prime/cmd/prime-etcd/internal/oneport"
	"github.com/primebft/prime/internal/sys/address"
)

// connKey finds the oneport.Info of an HTTP request's connection.
type connKey struct{}

// newHTTP returns a server for each version of HTTP. An idle HTTP/2 connection stays open while it answers pings, as
// one that gRPC serves does.
func (s *Server) newHTTP(handler http.Handler) (http1, http2 *http.Server) {
	server := func() *http.Server {
		return &http.Server{
			Handler: handler, MaxHeaderBytes: headerBytes, ReadHeaderTimeout: s.limits.greeting,
			ErrorLog: slog.NewLogLogger(s.o.Log.Handler(), slog.LevelDebug), Protocols: new(http.Protocols),
			ConnContext: func(ctx context.Context, c net.Conn) context.Context {
				return context.WithValue(ctx, connKey{}, oneport.Describe(c))
			},
		}
	}
	http1, http2 = server(), server()
	http1.Protocols.SetHTTP1(true)
	http1.IdleTimeout = 5 * time.Minute
	http1.ReadTimeout = s.limits.greeting     // net/http reads the rest of a body even if the request is refused
	http2.Protocols.SetUnencryptedHTTP2(true) // the port has removed TLS
	http2.HTTP2 = &http.HTTP2Config{MaxConcurrentStreams: int(s.streamsPerConnection()),
		SendPingTimeout: cmp.Or(s.o.PingInterval, 2*time.Hour), PingTimeout: cmp.Or(s.o.PingTimeout, 20*time.Second),
		// As in gRPC's own transport, a stream that is not read must not use up the window of a proxy's connection.
		MaxReceiveBufferPerStream: streamWindow, MaxReceiveBufferPerConnection: 1 << 30}
	return http1, http2
}

// newHandler returns the handler of all requests that arrive through net/http.
func (s *Server) newHandler() (http.Handler, error) {
	mux := http.NewServeMux()
	if !s.o.NoGateway {
		gateway, err := s.newGateway()
		if err != nil {
			return nil, err
		}
		mux.Handle("/v3/", gateway)
		mux.Handle("/v3beta/", gateway)
		mux.Handle("/v3alpha/", gateway) // the default of etcd3gw 2.0
	}
	if s.o.Profiling {
		for pattern, h := range debugutil.PProfHandlers() {
			mux.Handle(pattern, h)
		}
	}
	s.handleProbes(mux)
	mux.Handle("/debug/vars", onlyGet(expvar.Handler().ServeHTTP))
	mux.Handle("/version", onlyGet(func(w http.ResponseWriter, _ *http.Request) {
		body, _ := json.Marshal(version.Versions{Server: version.Version, Cluster: storageVersion, Storage: storageVersion})
		w.Header().Set("Content-Type", "application/json")
		w.Write(body)
	}))
	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		http.Error(w, "prime-etcd has no "+r.URL.Path+": it serves /v3/, /health, /livez, /readyz, /metrics and /version",
			http.StatusNotFound)
	})
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		info := r.Context().Value(connKey{}).(oneport.Info)
		r = r.WithContext(r.Context()) // a copy that may be modified
		r.TLS = info.TLS
		switch {
		case !s.controlAccess(w, r): // with TLS, a browser can send gRPC, too
		case info.Port.GRPC && r.ProtoMajor == 2 && strings.Contains(r.Header.Get("Content-Type"), "application/grpc"):
			s.serveGRPC(w, r)
		default:
			mux.ServeHTTP(w, r)
		}
	}), nil
}

// listed reports whether a list has a value, or the wildcard.
func listed(list []string, value string) bool {
	return slices.Contains(list, "*") || slices.Contains(list, value)
}

var sameOrigin = http.NewCrossOriginProtection()

// isProbe reports whether a request is for one of the paths that reveal nothing of the store.
func isProbe(r *http.Request) bool {
	first, _, _ := strings.Cut(strings.TrimPrefix(path.Clean(r.URL.Path), "/"), "/")
	return r.URL.RawPath == "" && slices.Contains([]string{"health", "livez", "readyz", "metrics", "version"}, first)
}

// acceptsHost reports whether a request without TLS is safe from DNS rebinding, by which a web page makes its own name
// resolve to the frontend.
func (s *Server) acceptsHost(r *http.Request) bool {
	local, tcp := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	switch {
	case len(s.o.Hosts) > 0:
		return listed(s.o.Hosts, httputil.GetHostname(r))
	case !tcp:
		return true
	case isProbe(r):
		return !address.Rebound(local, r.Host, s.o.OwnNames...)
	}
	return address.OwnHost(r.Host, s.o.OwnNames...)
}

// refuseHost answers a request whose Host header is not accepted.
func (s *Server) refuseHost(w http.ResponseWriter, r *http.Request) {
	host := httputil.GetHostname(r)
	s.refusals.log("host", "refused an HTTP request whose Host is not in --host-whitelist",
		"host", fmt.Sprintf("%.100s", host), "client", r.RemoteAddr)
	http.Error(w, fmt.Sprintf("the Host header %q is not allowed, to prevent DNS rebinding; use TLS, or add the name "+
		"to --host-whitelist", host), http.StatusMisdirectedRequest)
}

// controlAccess applies the host whitelist and CORS. It returns false if it has answered the request.
func (s *Server) controlAccess(w http.ResponseWriter, r *http.Request) bool {
	if r.TLS == nil && !s.acceptsHost(r) {
		s.refuseHost(w, r)
		return false
	}
	// A frontend runs on the machine of its clients, where the pages in a browser can reach it.
	probe, origin := isProbe(r), r.Header.Get("Origin")
	switch {
	case slices.Contains(s.o.CORS, "*"):
		allowOrigin(w.Header(), "*")
	case slices.Contains(s.o.CORS, origin):
		allowOrigin(w.Header(), origin)
	case !probe && r.Method != http.MethodOptions:
		write := *r
		write.Method = http.MethodPost // a WebSocket starts with GET, and can write
		if sameOrigin.Check(&write) != nil {
			s.refusals.log("origin", "refused an HTTP request whose origin is not in --cors",
				"origin", fmt.Sprintf("%.100s", origin), "client", r.RemoteAddr)
			http.Error(w, "cross-origin request refused; add the origin to --cors", http.StatusForbidden)
			return false
		}
	}
	return r.Method != http.MethodOptions
}

func allowOrigin(h http.Header, origin string) {
	h.Set("Access-Control-Allow-Origin", origin)
	h.Set("Access-Control-Allow-Methods", "POST, GET, OPTIONS, PUT, DELETE")
	h.Set("Access-Control-Allow-Headers", "accept, content-type, authorization")
}
