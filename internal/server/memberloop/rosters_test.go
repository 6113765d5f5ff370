package memberloop_test

import (
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/succession"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/rpc/gateway/gatewaytest"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/server/memberloop"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/vnet"
)

// keeper is a replica that only exchanges rosters.
type keeper struct {
	operator.Member
	memberloop.Collector
	key       ed25519.PrivateKey
	withholds bool // it signs and stores nothing
	requests  atomic.Int32
}

func newKeeper(name ...any) *keeper {
	k := &keeper{key: gatewaytest.Key(fmt.Sprint(name...))}
	k.Ledger = new(succession.Ledger)
	return k
}

func (k *keeper) public() ed25519.PublicKey { return k.key.Public().(ed25519.PublicKey) }

func (k *keeper) Rosters() *succession.Ledger {
	k.requests.Add(1)
	return k.Ledger
}

func (k *keeper) OfferRoster(s succession.Signed) error {
	k.Ledger.AddSignatures(s)
	return nil
}

// listen serves a member until ctx ends, and returns its address.
func listen(ctx context.Context, t *testing.T, key ed25519.PrivateKey, m operator.Member) string {
	l, err := vnet.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	cert, _ := clientwire.Certificate(key)
	context.AfterFunc(ctx, func() { l.Close() })
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			go func() { _ = operator.Serve(tls.Server(conn, clientwire.OperatorTLS(cert)), m) }()
		}
	}()
	return l.Addr().String()
}

// keepers is a cluster of keepers.
type keepers struct {
	config.Cluster
	members []*keeper
	first   succession.Roster
}

// newKeepers returns epoch 1, whose first f replicas withhold their signatures.
func newKeepers(f, k int) *keepers {
	c := &keepers{Cluster: config.Cluster{ID: [32]byte{1}}}
	var members []*keeper
	for i := range 3*f + 2*k + 1 {
		members = append(members, newKeeper("r", i+1))
		members[i].withholds = i < f
	}
	c.enter(f, k, members)
	c.first = succession.RosterOf(&c.Cluster)
	return c
}

// enter begins the next epoch, and returns the replicas that leave.
func (c *keepers) enter(f, k int, members []*keeper) (leaving []*keeper) {
	previous, former := succession.RosterOf(&c.Cluster), c.members
	c.Epoch, c.F, c.K, c.Replicas, c.members = c.Epoch+1, f, k, nil, members
	for i, m := range members {
		c.Replicas = append(c.Replicas, config.Replica{ID: i + 1, PublicKey: m.public()})
	}
	next := succession.RosterOf(&c.Cluster)
	next.Kind = succession.Ordinary
	for _, m := range former {
		if !m.withholds {
			m.Ledger.Enter(previous, next, m.key)
		}
		if !slices.Contains(members, m) {
			leaving = append(leaving, m)
		}
	}
	return leaving
}

// run runs the epoch for some time.
func (c *keepers) run(t *testing.T, d time.Duration, leaving ...*keeper) {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	defer cancel()
	for i, m := range c.members {
		c.Replicas[i].ClientAddress = listen(ctx, t, m.key, m)
	}
	var running sync.WaitGroup
	for i, m := range slices.Concat(c.members, leaving) {
		running.Go(func() {
			requests := &memberloop.Requests{Own: m.key}
			defer requests.Close()
			if i >= len(c.members) {
				m.HandOver(ctx, requests, &c.Cluster, m.public())
			} else if !m.withholds {
				m.Run(ctx, requests, &c.Cluster, i+1)
			}
		})
	}
	running.Wait()
}

func (c *keepers) wantChains(t *testing.T) {
	t.Helper()
	for i, m := range c.members {
		got, err := c.first.Follow(m.Ledger.Shortest(c.first, c.Epoch))
		complete := m.Ledger.Incomplete(c.Epoch) == 1 && m.Finished(c.Epoch)
		if !m.withholds && (err != nil || got.Epoch != c.Epoch || !complete) {
			t.Fatalf("r%d proves epoch %d of %d; error %v", i+1, got.Epoch, c.Epoch, err)
		}
	}
}

// After more epochs than one request covers, each correct replica loses its disk in turn.
//
//make:test-slow
func TestRostersSurviveLostDisks(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	for _, size := range [][2]int{{1, 0}, {1, 1}, {2, 0}} {
		vtime.Run(t, fmt.Sprint(size), func(t *testing.T) {
			c := newKeepers(size[0], size[1])
			for range succession.Window + 2 { // as in a reset, the members stay
				c.enter(c.F, c.K, c.members)
			}
			c.run(t, time.Minute)
			for i := c.F; i < len(c.members); i++ {
				members := slices.Clone(c.members)
				members[i] = newKeeper("rotated", i)
				c.enter(c.F, c.K, members)
				c.run(t, time.Minute)
				c.wantChains(t)
			}
		})
	}
}

// From n = 7 to 6, four replicas stay. One withholds its signature, one loses its disk, and three must sign.
func TestRostersSurviveShrinking(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		c := newKeepers(2, 0)
		leaving := c.enter(1, 1, append(slices.Clone(c.members[1:5]), newKeeper("new1"), newKeeper("new2")))
		c.members[1].Ledger = new(succession.Ledger)
		c.run(t, time.Minute, leaving...)
		c.wantChains(t)
	})
}

// An epoch costs one request to each peer. Missing signatures are requested for ever, but rarely.
func TestRosterRequestsAreFew(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		c := newKeepers(1, 0)
		c.enter(1, 0, c.members)
		if c.run(t, time.Hour); c.members[0].requests.Load() != 3 {
			t.Errorf("%d requests from 3 peers", c.members[0].requests.Load())
		}
		c.members[1].withholds, c.members[2].withholds = true, true
		c.enter(1, 0, c.members)
		c.run(t, 2*time.Hour)
		if got := c.members[0].requests.Load(); got < 25 || got > 35 {
			t.Errorf("%d requests in two hours", got)
		}
	})
}
