package reader

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"slices"
	"sync"

	"golang.org/x/time/rate"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/delivery"
	"github.com/primebft/prime/internal/follower"
	"github.com/primebft/prime/internal/operator"
	"github.com/primebft/prime/internal/snapshot"
)

// What readers can cost a replica. Those who want more than the rates allow take turns, connection by connection.
const (
	mostConns    = 64        // of readers that are no replicas
	mostPerKey   = 8         // the oldest gives way
	questionRate = 50_000    // a second, of all readers
	byteRate     = 256 << 20 // of answers with digests, records and blocks, a second, to all readers
)

// Replica is what readers are told of.
type Replica interface {
	// Mark and Checkpoint are false while the replica must not say.
	Mark() (uint64, bool)
	Checkpoint() (follower.Checkpoint, bool)
	Records() *delivery.Records
	Store() *snapshot.Store
}

// Server answers the readers of one replica in one epoch.
type Server struct {
	cluster config.Cluster
	digest  [32]byte
	replica Replica

	questions, bytes *rate.Limiter

	mu      sync.Mutex
	conns   []*served // the oldest first
	closed  bool
	serving sync.WaitGroup
}

// NewServer returns the server of a replica, which has no connection yet.
func NewServer(cluster config.Cluster, replica Replica) *Server {
	return &Server{cluster: cluster, digest: cluster.Digest(), replica: replica,
		questions: rate.NewLimiter(questionRate, questionRate/10), bytes: rate.NewLimiter(byteRate, 2*maxAnswer)}
}

// Admit is that of operator.Readers, for a connection on which a key was proved. drop closes it at once.
func (s *Server) Admit(conn net.Conn, drop func(), key, digest [32]byte) (operator.Admission, func(*bufio.Reader)) {
	a := operator.Admission{Epoch: s.cluster.Epoch}
	switch {
	case digest != s.digest:
		a.Refused = fmt.Sprintf("the replica runs epoch %d, with another configuration than the reader has", a.Epoch)
	case !s.cluster.AdmitsReader(key):
		a.Denied = true
		a.Refused = fmt.Sprintf("key %x may not read: an operator lets it with prime change --add-reader", key)
	}
	if a.Refused != "" {
		return a, nil
	}
	c := &served{server: s, conn: conn, key: key, member: slices.ContainsFunc(s.cluster.Replicas,
		func(r config.Replica) bool { return [32]byte(r.PublicKey) == key })}
	c.life, c.end = context.WithCancel(context.Background())
	if a.Refused = s.add(c); a.Refused != "" {
		c.end()
		return a, nil
	}
	context.AfterFunc(c.life, drop)
	return a, func(in *bufio.Reader) {
		defer s.serving.Done()
		defer s.remove(c)
		c.serve(in)
	}
}

// add gives a connection a place, or says why not. Where all are taken, the oldest of the key that has most gives way,
// if that keeps as many as the newcomer then has. Replicas have places of their own.
func (s *Server) add(c *served) (refused string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return "the replica is leaving its epoch"
	}
	count, outsiders, richest := map[[32]byte]int{}, 0, c.key
	for _, other := range s.conns {
		if count[other.key]++; !other.member {
			outsiders++
		}
	}
	if full := !c.member && outsiders >= mostConns; full && count[c.key] < mostPerKey {
		for _, other := range s.conns {
			if !other.member && count[other.key] > max(count[richest], count[c.key]+1) {
				richest = other.key
			}
		}
		if richest == c.key {
			return fmt.Sprintf("all %d places for readers are taken at this replica", mostConns)
		}
	}
	if richest != c.key || count[c.key] >= mostPerKey {
		at := slices.IndexFunc(s.conns, func(other *served) bool { return other.key == richest })
		s.conns[at].end()
		s.conns = slices.Delete(s.conns, at, at+1)
	}
	s.conns = append(s.conns, c)
	s.serving.Add(1)
	return ""
}

func (s *Server) remove(c *served) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.conns = slices.DeleteFunc(s.conns, func(other *served) bool { return other == c })
}

// Close ends all connections, and admits nobody any more. When it returns, nothing more is told.
func (s *Server) Close() {
	s.mu.Lock()
	s.closed = true
	for _, c := range s.conns {
		c.end()
	}
	s.mu.Unlock()
	s.serving.Wait()
}
