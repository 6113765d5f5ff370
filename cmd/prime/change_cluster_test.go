package main

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/peerinfo"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/ops/clusterdir"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/rpc/gateway"
	"github.com/primebft/prime/internal/rpc/gateway/gatewaytest"
	"github.com/primebft/prime/internal/rpc/operator"
)

// changeable is a running cluster as operators see it: real ports, and one order in memory in place of the protocol.
type changeable struct {
	dir   string // the operator's: cluster.toml, operators.toml and operator.key
	ports *gatewaytest.Cluster
	seats []*seat // by port

	mu       sync.Mutex
	proposed []*reconfig.Document
	chain    []*reconfig.Document // decided
	ending   int                  // so many more questions are answered with the old epoch
	winner   *reconfig.Document   // if not nil, it is committed in place of the change that a seat confirms
}

// seat is a replica. What is not set is that of a healthy one.
type seat struct {
	*changeable
	key       ed25519.PrivateKey
	runs      config.Cluster
	operators *reconfig.Operators
	busy      bool // another change is decided
	rules     int
	executed  uint64
	inFlight  uint64 // ordinals that it executes right after a Seal
	doing     string
	addresses []peerinfo.AddressHashes
	time      int64        // ordered time, as it reports it
	vote      func() error // nil: it votes
	decide    func() error // nil: it submits
}

// serveChangeable runs the ports of a group. The first four are the replicas of a cluster, the others do not belong to
// it. The cluster has the settings of prime init, and lists the client alice.
func serveChangeable(t *testing.T, sizes group.Group) *changeable {
	t.Helper()
	return serveEdited(t, sizes, func(c *config.Cluster) { c.Secure(client.PublicKey(gatewaytest.Key("alice"))) })
}

// serveWithoutClients is serveChangeable for a cluster that lists no client.
func serveWithoutClients(t *testing.T) *changeable {
	t.Helper()
	return serveEdited(t, group.MustNew(1, 0), func(*config.Cluster) {})
}

// serveFirstRules is serveChangeable for a cluster of release 1.
func serveFirstRules(t *testing.T) *changeable {
	t.Helper()
	return serveEdited(t, group.MustNew(1, 0), func(c *config.Cluster) {
		c.Rules, c.Auth, c.Limits = config.ReleaseRules, config.AuthReplica, config.DefaultLimits()
		c.NoReplicaUpdates = false
	})
}

// serveEdited is serveChangeable with other settings.
func serveEdited(t *testing.T, sizes group.Group, edit func(*config.Cluster)) *changeable {
	t.Helper()
	cluster := testcluster.New(t, testcluster.Options{F: 1}).Config
	cluster.Replicas, cluster.Clients = nil, nil
	edit(&cluster)
	c := &changeable{dir: t.TempDir()}
	c.ports = gatewaytest.New(t, sizes, func(id group.ID, cfg *gateway.Config) {
		s := &seat{changeable: c, key: gatewaytest.Key(id.String()), rules: config.NewestRules, executed: 100,
			doing: "running"}
		c.seats = append(c.seats, s)
		cfg.SignedUpdates = cluster.Auth == config.AuthClient
		cfg.Operator = func(conn net.Conn) { _ = operator.Serve(conn, s) }
	})
	key := client.NewKey()
	operators := testcluster.Operators(key)
	cluster.ID = c.ports.ID
	for i := range 4 {
		cluster.Replicas = append(cluster.Replicas, c.public(i))
	}
	for _, s := range c.seats {
		s.runs, s.operators = cluster, &operators
	}
	if err := errors.Join(cluster.Validate(), clusterdir.Install(c.dir, operators),
		config.WriteOperatorKey(c.path("operator.key"), key),
		os.WriteFile(c.path(config.ClusterFile), cluster.Encode(), 0o600)); err != nil {
		t.Fatal(err)
	}
	return c
}

func (c *changeable) path(name string) string { return filepath.Join(c.dir, name) }

// public is what the public file of a port's replica says.
func (c *changeable) public(i int) config.Replica {
	r := config.Addresses(i+1, config.BasePort, config.Host{Host: "127.0.0.1"})
	r.ClientAddress, r.PublicKey = c.ports.Replicas[i].Address, c.seats[i].key.Public().(ed25519.PublicKey)
	return r
}

// change runs prime change with the operator's key and a yes to every question.
func (c *changeable) change(args ...string) result {
	return command(append(c.words(), args...)...)
}

// install gives all replicas and the operator's directory other operators: fixed ones by name, and the one of
// operator.key for an empty name.
func (c *changeable) install(quorum int, names ...string) {
	first := c.seats[0].operators.Keys[0]
	operators := &reconfig.Operators{Quorum: quorum}
	for _, name := range names {
		key := first
		if name != "" {
			key = gatewaytest.Key(name).Public().(ed25519.PublicKey)
		}
		operators.Keys = append(operators.Keys, key)
	}
	if quorum == 0 {
		operators = nil
	}
	for _, s := range c.seats {
		s.operators = operators
	}
	if operators == nil {
		return
	}
	if err := os.WriteFile(c.path(reconfig.OperatorsFile), operators.Encode(), 0o600); err != nil {
		panic(err)
	}
}

// now is the configuration that r1 runs.
func (c *changeable) now() config.Cluster {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.seats[0].runs
}

// changes is how many changes were decided.
func (c *changeable) changes() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.chain)
}

// words are how its command line begins.
func (c *changeable) words() []string {
	return []string{"change", "--dir", c.dir, "--operator-key", c.path("operator.key"), "--yes"}
}

// away ends replicas, by id.
func (c *changeable) away(ids ...int) {
	for _, id := range ids {
		c.ports.Replicas[id-1].Close()
	}
}

// State implements operator.Member.
func (s *seat) State() operator.State {
	s.mu.Lock()
	defer s.mu.Unlock()
	state := operator.State{Addresses: s.addresses,
		Version: "1.1", Rules: s.rules, Executed: s.executed, Doing: s.doing, Health: "ok", Leader: 1,
		Connected: []int{1, 2, 3, 4}, Time: s.time}
	if s.busy {
		state.Ending = 5
	}
	for _, d := range s.chain {
		if d.Change.Epoch != s.runs.Epoch+1 {
			continue
		}
		if s.ending > 0 {
			s.ending--
			state.Ending = 7
			break
		}
		s.runs, s.operators = d.Change.Next, &d.Change.Operators
	}
	state.Epoch, state.Config, state.Operators = s.runs.Epoch, s.runs.Digest(), s.operators
	return state
}

// Vote implements operator.Member.
func (s *seat) Vote(d *reconfig.Document) (reconfig.Vote, error) {
	if s.vote != nil {
		if err := s.vote(); err != nil {
			return reconfig.Vote{}, err
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := d.Check(s.runs, *s.operators); err != nil {
		return reconfig.Vote{}, err
	}
	s.proposed = append(s.proposed, d)
	id := slices.IndexFunc(s.runs.Replicas, func(r config.Replica) bool { return r.PublicKey.Equal(s.key.Public()) })
	return reconfig.NewVote(s.key, s.runs, id+1, d), nil
}

// Decide implements operator.Member.
func (s *seat) Decide(_ context.Context, decision []byte) (uint64, error) {
	if s.decide != nil {
		if err := s.decide(); err != nil {
			return 0, err
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	ballot, err := reconfig.NewBallot(s.runs)
	if err != nil {
		return 0, err
	}
	digest, ok := ballot.Decides(decision, time.Now().UnixNano())
	i := slices.IndexFunc(s.proposed, func(d *reconfig.Document) bool { return d.Digest() == digest })
	if !ok || i < 0 {
		return 0, errors.New("it is not a decision")
	}
	s.chain, s.ending = append(s.chain, cmp.Or(s.winner, s.proposed[i])), 2
	return 7, nil
}

// Chain implements operator.Member.
func (s *seat) Chain(after uint32) (later []*reconfig.Document) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, d := range s.chain {
		if d.Change.Epoch > after {
			later = append(later, d)
		}
	}
	return later
}

// Find implements operator.Member.
func (s *seat) Find(change [32]byte) *reconfig.Document {
	for _, d := range s.Chain(0) {
		if d.Digest() == change {
			return d
		}
	}
	return nil
}
