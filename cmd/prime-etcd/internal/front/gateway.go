package front

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/gorilla/websocket"
	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"go.etcd.io/etcd/api/v3/etcdserverpb/gw"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	electiongw "go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb/gw"
	lockgw "go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb/gw"
	spb "google.golang.org/genproto/googleapis/rpc/status"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
)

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
	mux := runtime.NewServeMux(runtime.WithMarshalerOption(runtime.MIMEWildcard, gatewayJSON{s, &runtime.JSONPb{
		MarshalOptions:   protojson.MarshalOptions{UseProtoNames: true},
		UnmarshalOptions: protojson.UnmarshalOptions{DiscardUnknown: true},
	}}), runtime.WithMetadata(s.markAnonymous))
	for _, register := range []func(context.Context, *runtime.ServeMux, *grpc.ClientConn) error{
		gw.RegisterKVHandler, gw.RegisterWatchHandler, gw.RegisterLeaseHandler, gw.RegisterMaintenanceHandler,
		gw.RegisterClusterHandler, gw.RegisterAuthHandler, lockgw.RegisterLockHandler, electiongw.RegisterElectionHandler,
	} {
		if err := register(s.life, mux, s.inner); err != nil {
			return nil, errors.Join(err, s.inner.Close())
		}
	}
	s.running.Go(func() { _ = s.behindHTTP.Serve(inside) }) // ends with Close
	return s.beforeGateway(mux), nil
}

// gatewayJSON is the gateway's encoding.
type gatewayJSON struct {
	s *Server
	*runtime.JSONPb
}

// Marshal includes the newline in each message of a stream, so that both are in one HTTP chunk: etcd3gw parses each
// chunk as a message.
func (j gatewayJSON) Marshal(v any) ([]byte, error) {
	end := "\n"
	switch m := v.(type) {
	case *spb.Status:
		v, end = errorFields(m), ""
	case map[string]proto.Message: // the last message of a stream that fails
		if failure, ok := m["error"].(*spb.Status); ok {
			fields := errorFields(failure)
			fields["grpc_code"], fields["http_code"] = failure.Code, runtime.HTTPStatusFromCode(codes.Code(failure.Code))
			v = map[string]any{"error": fields}
		}
	case proto.Message:
		end = ""
	}
	data, err := j.JSONPb.Marshal(v)
	return append(data, end...), err
}

func (gatewayJSON) Delimiter() []byte { return nil }

// errorFields repeats the message under the name that etcd 3.5 gives it, by which Patroni recognizes errors.
func errorFields(s *spb.Status) map[string]any {
	return map[string]any{"code": s.Code, "message": s.Message, "error": s.Message}
}

// NewDecoder limits the size of each message of a stream, which has no limit as a whole.
func (j gatewayJSON) NewDecoder(r io.Reader) runtime.Decoder {
	limited := &io.LimitedReader{R: r}
	d := j.JSONPb.NewDecoder(limited)
	return runtime.DecoderFunc(func(v any) error {
		limited.N = j.s.bodyLimit() + 1
		return d.Decode(v)
	})
}

func (s *Server) beforeGateway(gateway http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if s.commonName(r.TLS) != "" && s.store.View().Auth.IsAuthEnabled() {
			// As in etcd: a client with such a certificate expects to be that user, and would not be.
			http.Error(w, "CommonName of client sending a request against gateway will be ignored and not used as "+
				"expected; use a certificate without one, and a token", http.StatusBadRequest)
			return
		}
		r = r.Clone(r.Context())
		_, call, _ := strings.Cut(r.URL.Path[1:], "/") // after /v3/, /v3beta/ or /v3alpha/
		r.URL.Path = "/v3/" + call
		if websocket.IsWebSocketUpgrade(r) {
			s.serveWebSocket(gateway, w, r)
			return
		}
		if r.ContentLength < 0 && (r.URL.Path == "/v3/watch" || r.URL.Path == "/v3/lease/keepalive") {
			serveDuplex(gateway, w, r)
			return
		}
		body, err := s.readBody(w, r)
		if _, large := errors.AsType[*http.MaxBytesError](err); large {
			s.logRefusal(r.Context(), r.URL.Path, rpctypes.ErrGRPCRequestTooLarge)
			http.Error(w, "prime-etcd: request is too large", http.StatusRequestEntityTooLarge)
			return
		} else if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		r.Body = io.NopCloser(bytes.NewReader(body))
		gateway.ServeHTTP(w, r)
	}
}

// serveDuplex serves a stream whose client sends more requests while it reads responses.
func serveDuplex(gateway http.Handler, w http.ResponseWriter, r *http.Request) {
	if r.ProtoMajor == 1 {
		// The gateway may still be reading the body when it returns, so the connection cannot be used again.
		w.Header().Set("Connection", "close")
		control := http.NewResponseController(w)
		_ = control.EnableFullDuplex() // HTTP/1 connections of net/http support both
		_ = control.SetReadDeadline(time.Time{})
		defer func() { _ = control.SetReadDeadline(time.Now()) }()
	}
	gateway.ServeHTTP(w, r)
}

// readBody reads all before anything is answered: net/http drops the rest of a body at the first byte of a response,
// and with it the later requests of a stream.
func (s *Server) readBody(w http.ResponseWriter, r *http.Request) ([]byte, error) {
	control := http.NewResponseController(w)
	if err := control.SetReadDeadline(time.Now().Add(s.limits.greeting)); err != nil {
		return nil, err
	}
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, s.bodyLimit()))
	if err != nil {
		return nil, err
	}
	return body, control.SetReadDeadline(time.Time{})
}
