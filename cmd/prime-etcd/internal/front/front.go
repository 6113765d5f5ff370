// Package front serves etcd's API from a verified follower: gRPC, the JSON gateway, probes and metrics. It reads the
// follower's copy of the store, submits what writes, and says who the user is. docs/etcd/api.md lists the calls.
package front

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"golang.org/x/crypto/bcrypt"
	"google.golang.org/grpc"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/keepalive"

	"github.com/primebft/prime/cmd/prime-etcd/internal/oneport"
	"github.com/primebft/prime/cmd/prime-etcd/internal/store"
	"github.com/primebft/prime/cmd/prime-etcd/internal/token"
	"github.com/primebft/prime/cmd/prime-etcd/internal/verified"
	"github.com/primebft/prime/cmd/prime-etcd/internal/watch"
)

// Options are what a Server is made with. Only Store is needed.
type Options struct {
	Store *verified.Store // the Server does not close it
	Name  string          // in the list of members; empty: "front"
	// Advertise are the URLs that the list of members gives to clients. Empty: those of the listeners.
	Advertise      []string
	TLS            *tls.Config // nil: plain
	ClientCertAuth bool        // the common name of a certificate that TLS has verified is the user

	ProgressInterval time.Duration // between notifications to quiet watches; 0: 10 minutes; at least 100 ms
	TokenTTL         time.Duration // how long a token is valid after its last use; 0: 5 minutes
	BcryptCost       int           // of new passwords; 0: 10
	Log              *slog.Logger  // nil: none

	Compaction   Compaction // automatic; the zero value: none
	ListOnlySelf bool       // the member list omits other frontends
}

// Server is a front.
type Server struct {
	o      Options
	limits limits
	store  *verified.Store

	cluster             [32]byte
	clusterID, memberID uint64

	standing  standing
	tokens    *token.Checker
	passwords *turns
	snapshots *turns
	calls     atomic.Int64 // that are being served
	arriving  atomic.Int64 // calls whose message has not come
	metrics   *metrics
	upkeep    upkeep
	refusals  refusals

	port    *oneport.Switch
	grpc    *grpc.Server
	watches *watch.Server
	http    *http.Server
	inner   *grpc.ClientConn // the gateway's

	life    context.Context
	end     context.CancelFunc
	running sync.WaitGroup

	mu        sync.Mutex
	listening []string // URLs
}

// New makes a front that listens nowhere yet. Close it.
func New(o Options) (*Server, error) { return newServer(o, usualLimits()) }

func (o Options) completed() (Options, error) {
	o.Name = cmp.Or(o.Name, "front")
	o.ProgressInterval = max(cmp.Or(o.ProgressInterval, 10*time.Minute), 100*time.Millisecond)
	o.TokenTTL = cmp.Or(o.TokenTTL, 5*time.Minute)
	o.BcryptCost = cmp.Or(o.BcryptCost, bcrypt.DefaultCost)
	o.Log = cmp.Or(o.Log, slog.New(slog.DiscardHandler))
	switch {
	case o.Store == nil:
		return o, errors.New("a frontend needs a store")
	case o.ClientCertAuth && o.TLS == nil:
		return o, errors.New("client certificates need TLS")
	case o.TokenTTL < 0:
		return o, fmt.Errorf("invalid token lifetime %v", o.TokenTTL)
	case o.BcryptCost < bcrypt.MinCost || o.BcryptCost > bcrypt.MaxCost:
		return o, fmt.Errorf("the bcrypt cost must be from %d to %d, not %d", bcrypt.MinCost, bcrypt.MaxCost, o.BcryptCost)
	}
	return o, nil
}

func newServer(o Options, l limits) (*Server, error) {
	o, err := o.completed()
	if err != nil {
		return nil, err
	}
	s := &Server{o: o, limits: l, store: o.Store, cluster: o.Store.Status().Cluster.ID,
		passwords: newTurns(l.hashing, l.waitingToHash), snapshots: newTurns(l.snapshots, 0)}
	s.life, s.end = context.WithCancel(context.Background())
	s.clusterID = binary.BigEndian.Uint64(s.cluster[:]) >> 1 // some clients keep it in a signed number
	s.memberID = store.MemberID([32]byte(o.Store.Key().Public().(ed25519.PublicKey)))
	s.standing.init(o.Store.Status)
	s.tokens = token.NewChecker(s.cluster, func(signer [32]byte) bool {
		return slices.Contains(s.standing.recent().Cluster.Clients, signer)
	})
	s.watches = watch.New(watch.Options{
		Store: func() watch.Source {
			v := s.store.View()
			return watch.Source{KV: v.KV, History: v.History, Replaced: v.Replaced}
		},
		Barrier: s.userBarrier, Permit: s.permitWatch, Header: s.header, Refused: s.logWatchRefusal,
		SendTimeout: watchSendTimeout,
		Progress:    o.ProgressInterval, FragmentBytes: messageBytes, OfStream: l.watchesOfStream, InAll: l.watches,
	})
	s.grpc = s.newGRPC()
	s.metrics = newMetrics(s)
	s.port = oneport.New(oneport.Options{TLS: o.TLS, Connections: l.connections, Greeting: l.greeting,
		Refused: s.metrics.refused.Inc})
	if s.http, err = s.newHTTP(); err != nil {
		s.end()
		s.grpc.Stop()
		return nil, err
	}
	// Both end only with Close: their listeners have no other errors.
	s.running.Go(func() { _ = s.grpc.Serve(s.port.GRPC) })
	s.running.Go(func() { _ = s.http.Serve(s.port.HTTP) })
	s.running.Go(s.probeQuorum)
	s.startUpkeep()
	return s, nil
}

func (s *Server) newGRPC() *grpc.Server {
	g := grpc.NewServer(
		grpc.Creds(oneport.Credentials{}),
		grpc.InTapHandle(s.arrives),
		grpc.UnaryInterceptor(s.aroundCall),
		grpc.StreamInterceptor(s.aroundStream),
		grpc.UnknownServiceHandler(refuseUnknown),
		grpc.MaxRecvMsgSize(messageBytes),
		grpc.MaxSendMsgSize(math.MaxInt32),
		grpc.MaxHeaderListSize(headerBytes),
		grpc.MaxConcurrentStreams(uint32(s.limits.callsOfConnection)),
		grpc.ConnectionTimeout(s.limits.greeting),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: 5 * time.Second}),
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: 2 * time.Hour, Timeout: 20 * time.Second}),
		grpc.WaitForHandlers(true), // the store may be closed after Close
		// Windows that adapt cost a ping for each lone request, and a new goroutine has to grow its stack.
		grpc.StaticStreamWindowSize(256<<10),
		grpc.StaticConnWindowSize(4<<20),
		grpc.NumStreamWorkers(128),
	)
	pb.RegisterKVServer(g, kvService{s: s})
	pb.RegisterWatchServer(g, s.watches)
	pb.RegisterLeaseServer(g, leaseService{s: s})
	pb.RegisterMaintenanceServer(g, maintenanceService{s: s})
	pb.RegisterClusterServer(g, clusterService{s: s})
	pb.RegisterAuthServer(g, authService{s: s})
	v3lockpb.RegisterLockServer(g, lockService{s: s})
	v3electionpb.RegisterElectionServer(g, electionService{s: s})
	grpc_health_v1.RegisterHealthServer(g, health.NewServer())
	return g
}

// Serve serves gRPC and HTTP on a listener, which it closes. It may be called for several at once. It returns nil
// after Close, and otherwise what the listener failed with.
func (s *Server) Serve(l net.Listener) error {
	scheme := "http"
	if l.Addr().Network() == "unix" {
		scheme = "unix"
	}
	if s.o.TLS != nil {
		scheme += "s"
	}
	s.mu.Lock()
	s.listening = append(s.listening, scheme+"://"+l.Addr().String())
	s.mu.Unlock()
	s.upkeep.serve()
	return s.port.Serve(l)
}

// Close ends all connections, and waits until no call uses the store. Clients see what they see of a member that has
// stopped, and go on at another front.
func (s *Server) Close() error {
	s.port.Close()
	s.end()
	// The listeners are closed already, which is all that these could complain of.
	_ = s.http.Close()
	_ = s.inner.Close()
	s.grpc.Stop()
	s.running.Wait()
	return nil
}

// header is that of a response at a revision.
func (s *Server) header(revision int64) *pb.ResponseHeader {
	return &pb.ResponseHeader{ClusterId: s.clusterID, MemberId: s.memberID, Revision: revision,
		RaftTerm: s.standing.epoch()}
}

// fill completes the header that the store has begun, if it has.
func (s *Server) fill(h *pb.ResponseHeader) *pb.ResponseHeader {
	if h.GetRevision() == 0 {
		return s.header(s.store.View().KV.Rev())
	}
	h.ClusterId, h.MemberId, h.RaftTerm = s.clusterID, s.memberID, s.standing.epoch()
	return h
}
