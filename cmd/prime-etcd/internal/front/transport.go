package front

import (
	"cmp"
	"fmt"
	"math"
	"net"
	"net/http"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	_ "google.golang.org/grpc/encoding/gzip" // etcd accepts compressed calls
	"google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/stats"

	"github.com/primebft/prime/cmd/prime-etcd/internal/oneport"
)

// Transport has the settings of gRPC and HTTP. The zero value gives etcd's defaults, except for access control.
type Transport struct {
	MaxStreams   uint32        // per connection; 0: as many as the frontend serves in total
	PingMinTime  time.Duration // shortest interval between a client's pings; 0: 5 s
	PingInterval time.Duration // silence after which the frontend pings a client; 0: 2 hours
	PingTimeout  time.Duration // for the answer to that ping; 0: 20 s

	// CORS lists the origins that browsers may call from, or "*". If it is empty, any origin may read the probes and
	// none may call anything else.
	CORS      []string
	NoGateway bool // do not serve /v3/
	Profiling bool // serve /debug/pprof/

	// Hosts lists the host names that HTTP requests without TLS may have, or "*". If it is empty, requests may have
	// localhost, an IP address, the machine's name or one of OwnNames. Except on loopback, probes may have any.
	Hosts    []string
	OwnNames []string

	AllowUnauthenticated bool // serve other machines without a certificate, also while authentication is disabled
	Exposed              bool // a client port admits other machines without a certificate; affects only readiness

	CertificateExpiry func() time.Time // of the frontend's certificate, for a metric; may be nil
	Tracing           stats.Handler    // sees each gRPC call; may be nil
}

// servers are the gRPC and HTTP servers of a frontend. The three gRPC servers have the same services.
type servers struct {
	grpc       *grpc.Server // enforces the limit on pings
	sharedGRPC *grpc.Server // does not: where TLS and HTTP share a port with gRPC, etcd answers every ping
	behindHTTP *grpc.Server // for the JSON gateway, and for calls that arrive through net/http

	http1, http2 *http.Server
	inner        *grpc.ClientConn // the gateway's; nil without one
}

// startServers creates the servers and the metrics. They serve the connections of s.port until Close.
func (s *Server) startServers() error {
	s.lifecycle.init()
	s.metrics = newMetrics(s)
	s.port = oneport.New(oneport.Options{TLS: s.o.TLS, Connections: s.limits.connections, Greeting: s.limits.greeting,
		Ready: s.caughtUp.Load, Refused: s.connectionRefused, HandshakeFailed: s.handshakeFailed})
	s.behindHTTP = s.newGRPC()
	s.metrics.addMethods(s.behindHTTP)
	handler, err := s.newHandler()
	if err != nil {
		s.behindHTTP.Stop()
		return err
	}
	s.http1, s.http2 = s.newHTTP(handler)
	s.grpc = s.newNativeGRPC(cmp.Or(s.o.PingMinTime, 5*time.Second))
	s.sharedGRPC = s.newNativeGRPC(time.Nanosecond)
	// All end only with Shutdown or Close: their listeners have no other errors.
	s.running.Go(func() { _ = s.grpc.Serve(s.port.GRPC) })
	s.running.Go(func() { _ = s.sharedGRPC.Serve(s.port.SharedGRPC) })
	s.running.Go(func() { _ = s.http1.Serve(s.port.HTTP1) })
	s.running.Go(func() { _ = s.http2.Serve(s.port.HTTP2) })
	s.caughtUp.Store(!s.o.CatchingUp)
	return nil
}

func (s *Server) connectionRefused(from net.Addr) {
	s.metrics.refused.Inc()
	s.refusals.log("connections", "refused a connection because too many are open: close idle clients, or add frontends",
		"client", from.String(), "limit", s.limits.connections)
}

func (s *Server) handshakeFailed(from net.Addr, err error) {
	s.metrics.failedHandshakes.Inc()
	s.refusals.log("handshake", "refused a connection because its TLS handshake failed", "client", from.String(),
		"error", fmt.Sprintf("%.400s", err))
}

// streamsPerConnection is the limit that clients are told.
func (s *Server) streamsPerConnection() uint32 {
	return min(cmp.Or(s.o.MaxStreams, math.MaxUint32), uint32(s.limits.callsOfConnection))
}

// newNativeGRPC returns a server that takes whole connections from clients. They may ping without an open call, as
// jetcd does by default.
func (s *Server) newNativeGRPC(pingMinTime time.Duration) *grpc.Server {
	return s.newGRPC(
		grpc.MaxConcurrentStreams(s.streamsPerConnection()),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: pingMinTime, PermitWithoutStream: true}),
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: s.o.PingInterval, Timeout: s.o.PingTimeout}),
		grpc.NumStreamWorkers(128), // a new goroutine has to grow its stack
	)
}

func (s *Server) newGRPC(options ...grpc.ServerOption) *grpc.Server {
	if s.o.Tracing != nil {
		options = append(options, grpc.StatsHandler(s.o.Tracing))
	}
	g := grpc.NewServer(append(options,
		grpc.Creds(oneport.Credentials{}),
		grpc.InTapHandle(s.arrives),
		grpc.UnaryInterceptor(s.aroundCall),
		grpc.StreamInterceptor(s.aroundStream),
		grpc.UnknownServiceHandler(refuseUnknown),
		grpc.ForceServerCodecV2(countingCodec{encoding.GetCodecV2(proto.Name), s.metrics}),
		grpc.MaxRecvMsgSize(largestMessage),
		grpc.MaxSendMsgSize(math.MaxInt32),
		grpc.MaxHeaderListSize(headerBytes),
		grpc.ConnectionTimeout(s.limits.greeting),
		grpc.WaitForHandlers(true), // the store may be closed after Close
		// Windows that adapt cost a ping for each lone request.
		grpc.StaticStreamWindowSize(streamWindow),
		grpc.StaticConnWindowSize(4<<20),
	)...)
	pb.RegisterKVServer(g, kvService{s: s})
	pb.RegisterWatchServer(g, s.watches)
	pb.RegisterLeaseServer(g, leaseService{s: s})
	pb.RegisterMaintenanceServer(g, maintenanceService{s: s})
	pb.RegisterClusterServer(g, clusterService{s: s})
	pb.RegisterAuthServer(g, authService{s: s})
	v3lockpb.RegisterLockServer(g, lockService{s: s})
	v3electionpb.RegisterElectionServer(g, electionService{s: s})
	grpc_health_v1.RegisterHealthServer(g, healthServer{s: s})
	return g
}

// countingCodec counts the bytes of messages.
type countingCodec struct {
	encoding.CodecV2
	metrics *metrics
}

func (c countingCodec) Marshal(v any) (mem.BufferSlice, error) {
	data, err := c.CodecV2.Marshal(v)
	c.metrics.sentBytes.Add(float64(data.Len()))
	return data, err
}

func (c countingCodec) Unmarshal(data mem.BufferSlice, v any) error {
	c.metrics.receivedBytes.Add(float64(data.Len()))
	return c.CodecV2.Unmarshal(data, v)
}

// Serve serves gRPC and HTTP on a listener, with TLS if the options have it. See ServePort.
func (s *Server) Serve(l net.Listener) error {
	return s.ServePort(l, oneport.Port{Plain: s.o.TLS == nil, TLS: s.o.TLS != nil, GRPC: true, HTTP: true})
}

// ServePort serves on a listener, which it closes. It may be called for several at once. It returns nil after
// Shutdown or Close, and otherwise the listener's error.
func (s *Server) ServePort(l net.Listener, p oneport.Port) error {
	scheme := "http"
	if l.Addr().Network() == "unix" {
		scheme = "unix"
	}
	if p.TLS {
		scheme += "s"
	}
	if p.GRPC {
		s.mu.Lock()
		s.listening = append(s.listening, scheme+"://"+l.Addr().String())
		s.mu.Unlock()
	}
	if !s.o.CatchingUp {
		s.upkeep.serve()
	}
	return s.port.Serve(l, p)
}
