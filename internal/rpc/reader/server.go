package reader

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/apply/follower"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/state/snapshot"
	"github.com/primebft/prime/internal/state/transfer"
	"github.com/primebft/prime/internal/sys/health"
	"github.com/primebft/prime/internal/sys/quota"
)

// What readers can cost a replica. Package quota shares the rates between them.
const (
	mostConns     = 128       // of readers that are no replicas; prime-etcd init creates up to 100 frontends
	mostPerKey    = 8         // the oldest gives way
	questionRate  = 50_000    // a second
	questionBytes = 256       // a longer frame counts as several questions
	byteRate      = 256 << 20 // of answers with digests, records and blocks, a second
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

	questions, bytes *quota.Limiter
	readers, members *pace // nil: not paced
	pins             *transfer.Pins
	uplink           Uplink // may be nil

	mu      sync.Mutex
	conns   []*served // the oldest first
	refused uint64    // connections refused or displaced at a limit
	closed  bool
}

// ServerOptions are the optional settings of a Server.
type ServerOptions struct {
	Network config.Network // ReaderBits and UplinkBits limit records and blocks
	Pins    *transfer.Pins // is told which checkpoints are being fetched; may be nil
	Uplink  Uplink         // may be nil
}

// Uplink is a transport that paces the links to the other replicas together.
type Uplink interface {
	// Charge counts bytes that went to a peer on another connection, and returns how long the next ones must wait.
	// Peer 0 stands for all other parties.
	Charge(peer, bytes int) time.Duration
}

// Keeper is a connection that can outlast the epoch, such as a gateway.RequestConn.
type Keeper interface {
	CanKeep() bool
	// Keep takes the connection over after both sides have sent Leave.
	Keep(*bufio.Reader)
}

// memberShare is the part of a paced uplink that the answers to other replicas may use.
const memberShare = 3

// NewServer returns the server of a replica, which has no connection yet.
func NewServer(cluster config.Cluster, replica Replica, o ServerOptions) *Server {
	return &Server{cluster: cluster, digest: cluster.Digest(), replica: replica, pins: cmp.Or(o.Pins, new(transfer.Pins)),
		questions: quota.New(questionRate, questionRate/10), bytes: quota.New(byteRate, 2*maxAnswer),
		uplink: o.Uplink, readers: newPace(o.Network.ReaderBits), members: newPace(o.Network.UplinkBits / memberShare)}
}

// pace spreads large frames over time, so that they build no queue on the uplink.
type pace struct {
	*quota.Limiter
	piece int // bytes of one write
}

// newPace returns nil for a rate of 0.
func newPace(bits int64) *pace {
	if bits <= 0 {
		return nil
	}
	rate := int(max(1, bits/8))
	piece := min(max(rate/50, 1<<10), 64<<10)
	return &pace{quota.New(rate, piece), piece}
}

// Admit is that of operator.Readers, for a connection on which a key was proved. drop closes it at once.
// A positive visit admits any key, for that long.
func (s *Server) Admit(conn net.Conn, drop func(), key, digest [32]byte,
	visit time.Duration) (operator.Admission, func(*bufio.Reader)) {
	a := operator.Admission{Epoch: s.cluster.Epoch}
	switch {
	case digest != s.digest:
		a.Refused = fmt.Sprintf("the replica runs epoch %d, with another configuration than the reader has", a.Epoch)
	case visit <= 0 && !s.cluster.AdmitsReader(key):
		a.Denied = true
		a.Refused = fmt.Sprintf("key %x may not read: an operator can add it with prime change --add-reader", key)
	}
	if a.Refused != "" {
		return a, nil
	}
	c := &served{server: s, conn: conn, key: key}
	for _, r := range s.cluster.Replicas {
		if [32]byte(r.PublicKey) == key {
			c.member, c.id = true, r.ID
		}
	}
	if c.party = quota.Key(key); !c.member && !slices.Contains(s.cluster.Readers, key) {
		c.party = quota.Address(conn.RemoteAddr())
	}
	if k, ok := conn.(Keeper); ok && k.CanKeep() && !c.member {
		c.keeper, a.Leaves = k, true
	}
	c.alive, c.end = context.WithCancel(context.Background())
	c.life, c.leave = context.WithCancel(c.alive)
	if a.Refused = s.add(c); a.Refused != "" {
		c.end()
		return a, nil
	}
	keep := context.AfterFunc(c.alive, drop)
	if visit > 0 {
		expiry := time.AfterFunc(visit, c.end)
		context.AfterFunc(c.life, func() { expiry.Stop() })
	}
	return a, func(in *bufio.Reader) {
		defer s.remove(c)
		defer c.end()
		if c.serve(in) && keep() {
			c.keeper.Keep(in)
		}
	}
}

// add gives a connection a place, or says why not. Replicas have places of their own.
func (s *Server) add(c *served) (refused string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return "the replica is leaving its epoch"
	}
	victim, ok := s.victim(c)
	if !ok || victim != nil {
		s.refused++
	}
	if !ok {
		return fmt.Sprintf("all %d reader connections of this replica are in use", mostConns)
	}
	if victim != nil {
		victim.end()
		s.conns = slices.DeleteFunc(s.conns, func(other *served) bool { return other == victim })
	}
	s.conns = append(s.conns, c)
	return ""
}

// victim returns the connection to close for c, if any, and false if c must be refused. When all places are taken,
// it is one of the party that has most, or else of the key that has most.
func (s *Server) victim(c *served) (*served, bool) {
	var own, outsiders []*served
	var parties []quota.Party
	var keys [][32]byte
	for _, other := range s.conns {
		if other.key == c.key {
			own = append(own, other)
		}
		if !other.member {
			outsiders, parties, keys = append(outsiders, other), append(parties, other.party), append(keys, other.key)
		}
	}
	switch {
	case len(own) >= mostPerKey:
		return own[0], true
	case c.member || len(outsiders) < mostConns:
		return nil, true
	}
	for _, at := range []int{quota.Victim(parties, c.party), quota.Victim(keys, c.key)} {
		if at >= 0 {
			return outsiders[at], true
		}
	}
	return nil, false
}

func (s *Server) remove(c *served) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.conns = slices.DeleteFunc(s.conns, func(other *served) bool { return other == c })
}

// Connections says how full the limit of readers is. Replicas do not count against it.
func (s *Server) Connections() health.Connections {
	s.mu.Lock()
	defer s.mu.Unlock()
	usage := health.Connections{Kind: "readers", Limit: mostConns, Refused: s.refused}
	for _, c := range s.conns {
		if !c.member {
			usage.Open++
		}
	}
	return usage
}

// Leave ends all sessions with the epoch, and admits no more. It does not wait, but no answer begins after it has
// returned. A connection is kept if its reader answers Leave within writeTime, and before ctx ends.
func (s *Server) Leave(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, writeTime)
	context.AfterFunc(ctx, cancel)
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.conns {
		if c.keeper == nil {
			c.end()
			continue
		}
		c.leave()
		context.AfterFunc(ctx, c.end)
	}
	s.conns, s.closed = nil, true
}

// Close ends the connections that Leave has not taken, and admits no more. It does not wait for the functions that
// Admit has returned, because a reader could delay them, and with them the end of the epoch's other connections.
func (s *Server) Close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	for _, c := range s.conns {
		c.end()
	}
}
