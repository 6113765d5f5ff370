package front

import (
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"net"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/primebft/prime/cmd/prime-etcd/internal/store"
)

// announceEvery lets a frontend miss one announcement and stay in the member list.
const announceEvery = store.FrontendLifetime / 3

// hostID is equal for processes that share a loopback interface: on Linux, those in one network namespace of one
// kernel, and elsewhere those with one host name.
var hostID = sync.OnceValue(func() string {
	boot, _ := os.ReadFile("/proc/sys/kernel/random/boot_id")
	namespace, _ := os.Readlink("/proc/self/ns/net")
	if len(boot) == 0 || namespace == "" {
		namespace, _ = os.Hostname()
	}
	sum := sha256.Sum256(append(boot, namespace...))
	return hex.EncodeToString(sum[:8])
})

// self is this frontend's entry in the member list.
func (s *Server) self() store.Frontend {
	urls := s.o.Advertise
	if len(urls) == 0 {
		s.mu.Lock()
		urls = s.listening
		s.mu.Unlock()
	}
	return store.Frontend{Key: [32]byte(s.store.Key().Public().(ed25519.PublicKey)), Name: s.o.Name, Host: hostID(),
		URLs: slices.Clone(urls)}
}

// isLocal reports whether a URL leads to the host of the client that dials it.
func isLocal(text string) bool {
	u, err := url.Parse(text)
	if err != nil {
		return false
	}
	host := strings.ToLower(strings.TrimSuffix(u.Hostname(), "."))
	ip := net.ParseIP(host)
	return strings.HasPrefix(u.Scheme, "unix") || host == "" || host == "localhost" ||
		strings.HasSuffix(host, ".localhost") || ip.IsLoopback() || ip.IsUnspecified()
}

// otherFrontends returns the running frontends that the cluster still admits, with the URLs that a client of self can
// use. A client has one TLS setting for all endpoints, and must not be led from TLS to a plain port.
func otherFrontends(self store.Frontend, secure bool, running []store.Frontend, admitted [][32]byte) []*pb.Member {
	// A proxy may terminate TLS for a frontend that has none.
	secure = secure || slices.ContainsFunc(self.URLs, func(u string) bool { return strings.HasPrefix(u, "https://") })
	localClients := slices.ContainsFunc(self.URLs, isLocal)
	// A client that uses plain HTTP only on loopback must not begin to send its password over the network.
	remote := secure || slices.ContainsFunc(self.URLs, func(u string) bool { return !isLocal(u) })
	var members []*pb.Member
	for _, f := range running {
		if f.Key == self.Key || !slices.Contains(admitted, f.Key) {
			continue
		}
		m := &pb.Member{ID: store.MemberID(f.Key), Name: f.Name}
		for _, text := range f.URLs {
			u, err := url.Parse(text)
			reachable := remote
			if isLocal(text) {
				reachable = localClients && f.Host == self.Host
			}
			if err == nil && reachable && (u.Scheme == "https") == secure {
				m.ClientURLs = append(m.ClientURLs, text)
			}
		}
		members = append(members, m)
	}
	return members
}

// stayListed keeps this frontend in the member list of the others, from when it serves until it withdraws.
func (s *Server) stayListed() {
	ctx := s.upkeep.listed
	select {
	case <-s.upkeep.serving:
	case <-ctx.Done():
		return
	}
	var last time.Time
	announced := false
	for running := true; running; running = pause(ctx, upkeepEvery) {
		self := s.self()
		listed := slices.ContainsFunc(s.store.Frontends(), func(f store.Frontend) bool { return f.Key == self.Key })
		// A cluster with a single frontend key stays idle.
		if !s.shares() || len(s.standing.recent().Cluster.Clients) < 2 ||
			listed && time.Since(last) < announceEvery {
			continue
		}
		announced = true
		if begun := time.Now(); s.announce(ctx, self) == nil {
			last = begun
		}
	}
	if announced {
		s.beforeExit(func(ctx context.Context) { _ = s.share(ctx, store.Withdraw()) }) // otherwise the entry expires
	}
}

// announce lists this frontend, without its Unix sockets.
func (s *Server) announce(ctx context.Context, self store.Frontend) error {
	self.URLs = slices.DeleteFunc(self.URLs, func(u string) bool { return !strings.HasPrefix(u, "http") })
	if err := self.Check(); err != nil {
		s.refusals.log("announcement", "other frontends cannot list this one: change --name or "+
			"--advertise-client-urls", "error", err)
		return err
	}
	err := s.share(ctx, store.Announce(self))
	if errors.Is(err, store.ErrFrontendsFull) {
		s.refusals.log("announcement", "other frontends cannot list this one: stop frontends that are not needed",
			"error", err)
	}
	return err
}
