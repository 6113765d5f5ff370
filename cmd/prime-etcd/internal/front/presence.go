package front

import (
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
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sys/chans"
	"github.com/primebft/prime/internal/sys/vfs"
)

// announceEvery lets a frontend miss one announcement and stay in the member list of store version 1.
const announceEvery = store.FrontendLifetime / 3

// hostID is equal for processes that share a loopback interface: on Linux, those in one network namespace of one
// kernel, and elsewhere those with one host name.
var hostID = sync.OnceValue(func() string {
	boot, _ := vfs.ReadFile("/proc/sys/kernel/random/boot_id")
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

// knownFrontends returns the entries in the store. From store version 2 on, it adds an entry without a name for each
// frontend that has never run, as etcd does for an unstarted member.
func (s *Server) knownFrontends(c *config.Cluster) []store.Frontend {
	known := s.store.Frontends()
	for _, key := range c.Clients {
		if c.ApplicationVersion >= 2 && c.AdmitsReader(key) && indexOf(known, key) < 0 {
			known = append(known, store.Frontend{Key: key})
		}
	}
	return known
}

func indexOf(list []store.Frontend, key [32]byte) int {
	return slices.IndexFunc(list, func(f store.Frontend) bool { return f.Key == key })
}

// otherFrontends returns the known frontends that the cluster still admits, with the URLs that a client of self can
// use. A client has one TLS setting for all endpoints, and must not be led from TLS to a plain port.
func otherFrontends(self store.Frontend, secure bool, known []store.Frontend, admitted [][32]byte) []*pb.Member {
	// A proxy may terminate TLS for a frontend that has none.
	secure = secure || slices.ContainsFunc(self.URLs, func(u string) bool { return strings.HasPrefix(u, "https://") })
	localClients := slices.ContainsFunc(self.URLs, isLocal)
	// A client that uses plain HTTP only on loopback must not begin to send its password over the network.
	remote := secure || slices.ContainsFunc(self.URLs, func(u string) bool { return !isLocal(u) })
	var members []*pb.Member
	for _, f := range known {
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

// stayListed keeps this frontend's entry in the store current while it serves. The entry omits Unix sockets.
func (s *Server) stayListed() {
	select {
	case <-s.upkeep.serving:
	case <-s.life.Done():
		return
	}
	var last time.Time
	for running := true; running; running = chans.Sleep(s.life, upkeepEvery) == nil {
		self, now := s.self(), time.Now()
		self.URLs = slices.DeleteFunc(self.URLs, func(u string) bool { return !strings.HasPrefix(u, "http") })
		request := announcement(self, s.store.Frontends(), &s.standing.recent().Cluster, now.Sub(last))
		if request != nil && s.announce(self, request) == nil {
			last = now
		}
	}
}

// announcement returns the request that is due at some time after the last one, or nil.
func announcement(self store.Frontend, list []store.Frontend, c *config.Cluster, after time.Duration) store.Request {
	i, expires := indexOf(list, self.Key), c.ApplicationVersion == 1
	current := i >= 0 && list[i].Name == self.Name && list[i].Host == self.Host && slices.Equal(list[i].URLs, self.URLs)
	switch {
	case c.ApplicationVersion == 0, i >= 0 && after < announceEvery, current && !expires:
		return nil
	case expires && len(c.Clients) < 2: // a cluster with a single frontend stays idle
		return nil
	case !expires && len(list) >= store.MaxFrontends:
		for _, f := range list {
			if !slices.Contains(c.Clients, f.Key) {
				return store.AnnounceReplacing(self, f.Key)
			}
		}
	}
	return store.Announce(self)
}

// announce orders an announcement of self.
func (s *Server) announce(self store.Frontend, request store.Request) error {
	if err := self.Check(); err != nil {
		s.refusals.log("announcement", "other frontends cannot list this one: change --name or "+
			"--advertise-client-urls", "error", err)
		return err
	}
	err := s.share(s.life, request)
	if errors.Is(err, store.ErrFrontendsFull) {
		s.refusals.log("announcement", "other frontends cannot list this one: revoke frontends that are not needed",
			"error", err)
	}
	return err
}
