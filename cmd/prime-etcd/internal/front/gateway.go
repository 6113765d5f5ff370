package front

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"math"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"go.etcd.io/etcd/api/v3/etcdserverpb/gw"
	"go.etcd.io/etcd/api/v3/version"
	electiongw "go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb/gw"
	lockgw "go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb/gw"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/encoding/protojson"

	"github.com/primebft/prime/cmd/prime-etcd/internal/oneport"
)

// tlsKey finds the handshake of an HTTP request's connection.
type tlsKey struct{}

func (s *Server) newHTTP() (*http.Server, error) {
	gateway, err := s.newGateway()
	if err != nil {
		return nil, err
	}
	mux := http.NewServeMux()
	s.handleProbes(mux)
	// A front listens beside its clients, where a browser's pages could reach it.
	guarded := http.NewCrossOriginProtection().Handler(s.beforeGateway(gateway))
	mux.Handle("/v3/", guarded)
	mux.Handle("/v3beta/", guarded)
	mux.Handle("/version", onlyGet(func(w http.ResponseWriter, _ *http.Request) {
		body, _ := json.Marshal(version.Versions{Server: version.Version, Cluster: storageVersion, Storage: storageVersion})
		w.Header().Set("Content-Type", "application/json")
		w.Write(body)
	}))
	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		http.Error(w, "prime-etcd has no "+r.URL.Path+": it serves /v3/, /health, /livez, /readyz, /metrics and /version",
			http.StatusNotFound)
	})
	return &http.Server{
		Handler: mux, MaxHeaderBytes: headerBytes, ReadHeaderTimeout: s.limits.greeting, IdleTimeout: 5 * time.Minute,
		ErrorLog: slog.NewLogLogger(s.o.Log.Handler(), slog.LevelDebug),
		ConnContext: func(ctx context.Context, c net.Conn) context.Context {
			return context.WithValue(ctx, tlsKey{}, oneport.State(c))
		},
	}, nil
}

// newGateway turns JSON into calls on a connection in memory. That has no certificate, so that a request has the
// rights of its token and no others.
func (s *Server) newGateway() (_ http.Handler, err error) {
	inside := bufconn.Listen(64 << 10)
	s.inner, err = grpc.NewClient("passthrough:///front",
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return inside.DialContext(ctx) }),
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(math.MaxInt32)))
	if err != nil {
		return nil, err
	}
	mux := runtime.NewServeMux(runtime.WithMarshalerOption(runtime.MIMEWildcard, &runtime.JSONPb{
		MarshalOptions:   protojson.MarshalOptions{UseProtoNames: true},
		UnmarshalOptions: protojson.UnmarshalOptions{DiscardUnknown: true},
	}))
	for _, register := range []func(context.Context, *runtime.ServeMux, *grpc.ClientConn) error{
		gw.RegisterKVHandler, gw.RegisterWatchHandler, gw.RegisterLeaseHandler, gw.RegisterMaintenanceHandler,
		gw.RegisterClusterHandler, gw.RegisterAuthHandler, lockgw.RegisterLockHandler, electiongw.RegisterElectionHandler,
	} {
		if err := register(s.life, mux, s.inner); err != nil {
			return nil, errors.Join(err, s.inner.Close())
		}
	}
	s.running.Go(func() { _ = s.grpc.Serve(inside) }) // ends with Close
	return mux, nil
}

func (s *Server) beforeGateway(gateway http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if strings.EqualFold(r.Header.Get("Upgrade"), "websocket") {
			http.Error(w, "prime-etcd has no WebSocket: POST the request, and read the streamed response",
				http.StatusNotImplemented)
			return
		}
		state, _ := r.Context().Value(tlsKey{}).(*tls.ConnectionState)
		if s.commonName(state) != "" && s.store.View().Auth.IsAuthEnabled() {
			// As in etcd: who has such a certificate expects to be that user, and would not be.
			http.Error(w, "the gateway does not authenticate by a certificate's CommonName; "+
				"use a certificate without one, and a token",
				http.StatusBadRequest)
			return
		}
		body, err := s.readBody(w, r)
		if _, large := errors.AsType[*http.MaxBytesError](err); large {
			http.Error(w, "prime-etcd: request is too large", http.StatusRequestEntityTooLarge)
			return
		} else if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		r = r.Clone(r.Context())
		r.Body = io.NopCloser(bytes.NewReader(body))
		if rest, old := strings.CutPrefix(r.URL.Path, "/v3beta/"); old {
			r.URL.Path = "/v3/" + rest
		}
		gateway.ServeHTTP(w, r)
	}
}

// readBody reads all before anything is answered: net/http drops the rest of a body at the first byte of a response,
// and with it the later requests of a stream.
func (s *Server) readBody(w http.ResponseWriter, r *http.Request) ([]byte, error) {
	control := http.NewResponseController(w)
	if err := control.SetReadDeadline(time.Now().Add(s.limits.greeting)); err != nil {
		return nil, err
	}
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, bodyBytes))
	if err != nil {
		return nil, err
	}
	return body, control.SetReadDeadline(time.Time{})
}
