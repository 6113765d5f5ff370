package pauses

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"path/filepath"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/cmd/prime-etcd/internal/front"
	"github.com/primebft/prime/cmd/prime-etcd/internal/store"
	"github.com/primebft/prime/cmd/prime-etcd/internal/verified"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/follow"
	"github.com/primebft/prime/internal/lab/dialcount"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/ops/etcdconf"
	"github.com/primebft/prime/internal/sim/memfs"
	"github.com/primebft/prime/internal/sim/memnet"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/internal/sys/vnet"
	"github.com/primebft/prime/manage"
)

const (
	roundTrip = 200 * time.Millisecond
	root      = "/site" // in memory
)

// site is a cluster with the default limits and timing of the preset wan.
type site struct {
	t        *testing.T
	ctx      context.Context
	log      *slog.Logger
	near     *memnet.Network    // between frontends and their clients
	dials    *dialcount.Network // counts the frontends' connections to the replicas
	disk     *memfs.FS
	node     config.Node
	cluster  config.Cluster
	manager  manage.Cluster
	operator ed25519.PrivateKey
	options  []prime.Option
	replicas [4]replica
	fronts   [3]frontend // the last one is not authorized at first
}

type replica struct {
	*prime.Replica
	dir, storeDir string
	faulty        bool // its store is a misspelling
	stop          func()
}

type frontend struct {
	key     ed25519.PrivateKey
	address string
	dataDir string // may be empty
	store   *verified.Store
	stop    func()
}

func (f *frontend) keys() [][32]byte { return [][32]byte{client.PublicKey(f.key)} }

func (s *site) check(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func addresses(id, host int) config.Replica {
	return config.Replica{ID: id, PeerAddress: fmt.Sprintf("127.0.1.%d:7100", host),
		ClientAddress: fmt.Sprintf("127.0.1.%d:7101", host)}
}

// newSite starts a cluster with the protocol and store versions of the previous release.
func newSite(t *testing.T) *site { return newSiteWith(t, roundTrip) }

// newSiteWith is newSite with another round trip, and with options for all replicas.
func newSiteWith(t *testing.T, roundTrip time.Duration, options ...prime.Option) *site {
	return newSiteAtVersion(t, 1, roundTrip, options...)
}

// newSiteAtVersion is newSiteWith with another store version.
func newSiteAtVersion(t *testing.T, version int, roundTrip time.Duration, options ...prime.Option) *site {
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Minute)
	t.Cleanup(cancel)
	s := &site{t: t, ctx: ctx, log: slog.New(slog.NewTextHandler(t.Output(), nil)), near: memnet.New(),
		operator: client.NewKey(), manager: manage.Cluster{Dir: root + "/plant"}, options: options,
		disk: memfs.New(root)}
	wan := memnet.New()
	wan.Latency, wan.Unbounded = roundTrip/2, true
	s.dials = dialcount.New(wan)
	t.Cleanup(vnet.Use(s.dials))
	t.Cleanup(vfs.Mount(root, s.disk))
	t.Cleanup(func() { <-time.After(time.Minute) }) // lets the last timers expire
	s.node, _ = config.PresetWAN.NodeFor(4)
	s.node.Admin.Listen, s.node.Storage.Mode = config.AdminOff, config.StorageDurable
	for i := range s.fronts {
		s.fronts[i] = frontend{key: client.NewKey(), address: fmt.Sprint("127.0.0.1:", 2379+i)}
	}
	plan := config.Cluster{Name: "plant", F: 1, Limits: config.DefaultLimits(),
		Clients: append(s.fronts[0].keys(), s.fronts[1].keys()...)}
	etcdconf.ForEtcd(&plan)
	plan.Rules, plan.ApplicationVersion = 6, version
	for i := range s.replicas {
		plan.Replicas = append(plan.Replicas, addresses(i+1, i+1))
		s.replicas[i] = replica{dir: filepath.Join(s.manager.Dir, fmt.Sprint("r", i+1)), storeDir: t.TempDir()}
	}
	s.cluster = testcluster.New(t, testcluster.Options{F: plan.F, Dir: s.manager.Dir,
		Configure: func(c *config.Cluster, n *config.Node) { *c, *n = plan, s.node }}).Config
	s.check(manage.InstallOperators(s.manager.Dir, s.operators()))
	for i := range s.replicas {
		s.start(&s.replicas[i])
	}
	s.awaitReplicas()
	s.dials.Run(func() {
		s.serve(&s.fronts[0])
		s.serve(&s.fronts[1])
	})
	return s
}

func (s *site) operators() manage.Operators {
	return manage.Operators{Quorum: 1, Keys: []ed25519.PublicKey{s.operator.Public().(ed25519.PublicKey)}}
}

// stopper returns a function that calls stop once, at the latest when the test ends.
func (s *site) stopper(stop func()) func() {
	stop = sync.OnceFunc(stop)
	s.t.Cleanup(stop)
	return stop
}

// start is prime-etcd replica.
func (s *site) start(r *replica) { s.check(s.tryStart(r)) }

// tryStart is start for a replica whose disk may fail.
func (s *site) tryStart(r *replica) error {
	cfg, err := prime.LoadConfig(r.dir)
	if err != nil {
		return err
	}
	log := s.log.With("on", filepath.Base(r.dir))
	state, err := store.Open(store.Options{Dir: r.storeDir, Keep: true, Cluster: cfg.Cluster.ID, Log: log})
	if err != nil {
		return err
	}
	var application app.Application = state
	if r.faulty {
		application = misspelling{state}
	}
	options := []prime.Option{prime.WithLogger(log), prime.WithoutControlSocket()}
	running, err := prime.Open(cfg, application, append(options, s.options...)...)
	if err != nil {
		return errors.Join(err, state.Close())
	}
	r.Replica, r.stop = running, s.stopper(func() {
		log.Info("stopped", "error", errors.Join(running.Close(), state.Close()))
	})
	return nil
}

// awaitReplicas waits until all replicas are running, connected to each other, and not behind.
func (s *site) awaitReplicas() {
	for _, r := range s.replicas {
		wait.Until(s.t, r.dir+" runs and is connected", func() bool {
			status := r.Status()
			ready := status.State == "running" && status.Epoch >= s.cluster.Epoch
			for _, peer := range status.Peers {
				ready = ready && peer.Connected
			}
			return ready
		})
	}
	for _, r := range s.replicas {
		s.check(r.Barrier(s.ctx))
	}
}

// serve is prime-etcd serve.
func (s *site) serve(f *frontend) {
	log := s.log.With("on", f.address)
	state, err := verified.Start(follow.Config{Cluster: s.cluster, Key: f.key, Dir: s.t.TempDir(), Log: log,
		DataDir: f.dataDir})
	s.check(err)
	server, err := front.New(front.Options{Store: state, Log: log, CatchingUp: true})
	s.check(err)
	f.store, f.stop = state, s.stopper(func() {
		log.Info("stopped", "error", errors.Join(server.Shutdown(), state.Close()))
	})
	listener, err := s.near.Listen("tcp", f.address)
	s.check(err)
	go func() { _ = server.Serve(listener) }()
	s.check(state.Barrier(s.ctx))
	server.Ready()
}

// change is prime change.
func (s *site) change(edits config.Edits) {
	result, err := s.manager.Reconfigure(s.ctx, manage.Change{Edits: edits}, s.operator)
	s.check(err)
	s.cluster = result.Next
}

func (s *site) client(fronts ...frontend) *clientv3.Client {
	dial := func(ctx context.Context, to string) (net.Conn, error) { return s.near.Dial(ctx, nil, "tcp", to) }
	cfg := clientv3.Config{Logger: zap.NewNop(), DialOptions: []grpc.DialOption{grpc.WithContextDialer(dial)}}
	for _, f := range fronts {
		cfg.Endpoints = append(cfg.Endpoints, f.address)
	}
	c, err := clientv3.New(cfg)
	s.check(err)
	s.t.Cleanup(func() { c.Close() })
	return c
}
