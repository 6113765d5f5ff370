// Package front serves etcd's API from a verified follower: gRPC, the JSON gateway, probes and metrics. It reads the
// follower's copy of the store, submits what writes, and says who the user is. docs/etcd/reference.md lists the calls.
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
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/crypto/bcrypt"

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
	SlowCall         time.Duration // unary calls that take longer are logged; 0: none
	Log              *slog.Logger  // nil: none

	Compaction   Compaction // automatic; the zero value: none
	ListOnlySelf bool       // the member list omits other frontends

	Transport
	// CatchingUp makes the Server refuse calls until Ready. Probes and metrics are served meanwhile.
	CatchingUp bool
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
	renewals  atomic.Int64 // of all streams, that are submitted and not answered
	metrics   *metrics
	upkeep    upkeep
	refusals  refusals

	port    *oneport.Switch
	watches *watch.Server
	servers
	lifecycle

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
	s.tokens = token.NewChecker(s.cluster, s.store.Admits)
	s.watches = watch.New(watch.Options{
		Store: func() watch.Source {
			v := s.store.View()
			return watch.Source{KV: v.KV, History: v.History, Replaced: v.Replaced}
		},
		Barrier: s.userBarrier, Permit: s.permitWatch, Header: s.header, Refused: s.logWatchRefusal,
		SendTimeout: watchSendTimeout, Guard: s.store.Guard,
		RightsChanged: s.store.RightsChanged, Recheck: s.recheckWatches,
		Progress: o.ProgressInterval, FragmentBytes: s.messageLimit, OfStream: l.watchesOfStream, InAll: l.watches,
	})
	if err := s.startServers(); err != nil {
		s.end()
		return nil, err
	}
	s.running.Go(s.probeQuorum)
	s.startUpkeep()
	return s, nil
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
