// Package fronts gives the tests of etcd and Kubernetes what they take for members: fronts of a new cluster of four
// replicas, all in the test's process. It is not internal, since the adapters lie in those projects' modules.
package fronts

import (
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/crypto/bcrypt"

	"github.com/primebft/prime/cmd/prime-etcd/internal/front"
	"github.com/primebft/prime/cmd/prime-etcd/internal/store"
	"github.com/primebft/prime/cmd/prime-etcd/internal/verified"
	"github.com/primebft/prime/cmd/prime-etcd/internal/verified/verifiedtest"
	"github.com/primebft/prime/follow"
)

// Served is printed when a front accepts its first connection. Without that line a test says nothing about us.
const Served = "a front of prime-etcd has a client"

var tell = sync.OnceFunc(func() { fmt.Fprintln(os.Stderr, Served) }) // examples have to print nothing else

type telling struct{ net.Listener }

func (l telling) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err == nil {
		tell()
	}
	return c, err
}

// Options are the settings of a member that a front has, too.
type Options struct {
	Name, URL        string
	TLS              *tls.Config
	ClientCertAuth   bool
	ProgressInterval time.Duration
	TokenTTL         time.Duration
}

// Front is one that can be started and stopped any number of times.
type Front struct {
	cfg follow.Config
	way *way

	mu     sync.Mutex
	store  *verified.Store // nil while it is stopped
	server *front.Server
}

// New starts a cluster, and returns its fronts, which do not run yet. All ends with the test.
func New(t verifiedtest.TB, count int) []*Front {
	fronts := make([]*Front, count)
	for i := range fronts {
		fronts[i] = &Front{way: newWay()}
	}
	addresses := make([][]string, count)
	configs := verifiedtest.Replicas(t, count, func() net.Listener {
		p := &ports{Listener: verifiedtest.Listen(t), accepted: make(chan net.Conn), closed: make(chan struct{})}
		for i, f := range fronts {
			l := verifiedtest.Listen(t)
			addresses[i] = append(addresses[i], l.Addr().String())
			p.add(l, f.way)
		}
		return p
	})
	for i, f := range fronts {
		f.cfg = configs[i]
		f.cfg.Cluster.Replicas = slices.Clone(f.cfg.Cluster.Replicas)
		for r, address := range addresses[i] {
			f.cfg.Cluster.Replicas[r].ClientAddress = address
		}
		t.Cleanup(func() {
			if err := f.Stop(); err != nil {
				t.Fatal(err)
			}
		})
	}
	return fronts
}

// Start fetches the store and serves on the listeners, as prime-etcd serve does. It does not wait if it is cut off.
func (f *Front) Start(o Options, listeners ...net.Listener) error {
	s, err := verified.Start(f.cfg)
	if err != nil {
		return err
	}
	server, err := front.New(front.Options{Store: s, Name: o.Name, Advertise: []string{o.URL}, TLS: o.TLS,
		ClientCertAuth: o.ClientCertAuth, ProgressInterval: o.ProgressInterval, TokenTTL: o.TokenTTL,
		BcryptCost: bcrypt.MinCost})
	if err != nil {
		return errors.Join(err, s.Close())
	}
	f.mu.Lock()
	f.store, f.server = s, server
	f.mu.Unlock()
	serve := func() error {
		if err := s.Barrier(context.Background()); err != nil {
			return err
		}
		// etcd is ready when it has written, and tests give their first write 100 ms. There is no such lease.
		_, _ = s.Renew(context.Background(), "", 0)
		for _, l := range listeners {
			go func() { _ = server.Serve(telling{l}) }() // tests close listeners, too
		}
		return nil
	}
	if f.way.isOpen() {
		return serve()
	}
	go func() { _ = serve() }() // it fails if the front is stopped first
	return nil
}

func (f *Front) withStore(do func(context.Context, *verified.Store) error) error {
	f.mu.Lock()
	s := f.store
	f.mu.Unlock()
	if s == nil {
		return errors.New("the front does not run")
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	return do(ctx, s)
}

// CatchUp waits until the front has all that any client was told.
func (f *Front) CatchUp() error {
	return f.withStore(func(ctx context.Context, s *verified.Store) error { return s.Barrier(ctx) })
}

// SetQuota sets that of the cluster.
func (f *Front) SetQuota(bytes int64) error {
	return f.withStore(func(ctx context.Context, s *verified.Store) error { return s.SetQuota(ctx, "root", bytes) })
}

// ID is the member's.
func (f *Front) ID() uint64 { return store.MemberID([32]byte(f.cfg.Key.Public().(ed25519.PublicKey))) }

// Connect cuts the front off from all replicas, or lets it reach them again.
func (f *Front) Connect(open bool) { f.way.set(open) }

// HasLeader is what the front's metrics say. One that does not run has none.
func (f *Front) HasLeader() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.server == nil {
		return false
	}
	page := httptest.NewRecorder()
	f.server.Probes().ServeHTTP(page, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	return strings.Contains(page.Body.String(), "\netcd_server_has_leader 1\n")
}

// Stop ends the front, if it runs.
func (f *Front) Stop() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.server == nil {
		return nil
	}
	err := errors.Join(f.server.Close(), f.store.Close())
	f.server, f.store = nil, nil
	return err
}
