package reader

import (
	"bufio"
	"crypto/ed25519"
	"crypto/tls"
	"fmt"
	"net"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/sim/memnet"
	"github.com/primebft/prime/internal/sys/vnet"
)

const roundTrip = 200 * time.Millisecond

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// distant is a replica that serves readers and its reconfigurations.
type distant struct {
	operator.Member
	mu      sync.Mutex
	readers *Server
	chain   []*reconfig.Document
}

func (r *distant) Chain(after uint32) []*reconfig.Document {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.chain[min(len(r.chain), int(max(after, 1))-1):]
}

func (r *distant) Admit(conn net.Conn, digest [32]byte) (operator.Admission, func(*bufio.Reader)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.readers.Admit(conn, func() { conn.Close() }, [32]byte{1}, digest, 0)
}

// enter closes the readers' connections, and serves another configuration.
func (r *distant) enter(c config.Cluster, chain ...*reconfig.Document) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.readers != nil {
		r.readers.Close()
	}
	r.chain, r.readers = chain, NewServer(c, &idle{records: delivery.NewRecords(1, 1, 1<<20, 1<<20)}, ServerOptions{})
}

// overWAN returns four replicas, and a session that is connected to them.
func overWAN(t *testing.T) (replicas [4]*distant, s *Session) {
	network := memnet.New()
	network.Latency = roundTrip / 2
	t.Cleanup(vnet.Use(network))
	t.Cleanup(func() { <-time.After(time.Minute) }) // the replicas notice the end of their connections
	c := config.Cluster{Name: "test", F: 1, Auth: config.AuthReplica, AnyClient: true, AnyReader: true,
		Limits: config.DefaultLimits()}
	for i := range replicas {
		c.Replicas = append(c.Replicas, config.Replica{ID: i + 1, PeerAddress: fmt.Sprint("127.0.0.1:", 7100+i),
			ClientAddress: fmt.Sprint("127.0.0.1:", 7200+i)})
	}
	dir := t.TempDir() + "/c"
	c = must(config.Create(dir, c, config.Local()))
	for i := range replicas {
		r := new(distant)
		r.enter(c)
		secure := clientwire.ServerTLS(must(clientwire.Certificate(must(config.Load(fmt.Sprint(dir, "/r", i+1))).Key)))
		replicas[i], secure.NextProtos = r, []string{clientwire.OperatorALPN}
		l := tls.NewListener(must(network.Listen("tcp", c.Replicas[i].ClientAddress)), secure)
		t.Cleanup(func() { l.Close() })
		go func() {
			for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
				go operator.Serve(conn, r)
			}
		}()
	}
	s = must(Open(Options{Cluster: c, Key: ed25519.NewKeyFromSeed(make([]byte, 32)), Applied: func() uint64 { return 0 }}))
	t.Cleanup(s.Close)
	<-time.After(10 * roundTrip)
	return replicas, s
}

// changeOf returns a reconfiguration in which the first two replicas swap their IDs.
func changeOf(c config.Cluster, sessions int) *reconfig.Document {
	next := c
	next.Epoch, next.Limits.Sessions, next.Replicas = c.Epoch+1, sessions, slices.Clone(c.Replicas)
	next.Replicas[0], next.Replicas[1] = c.Replicas[1], c.Replicas[0]
	next.Replicas[0].ID, next.Replicas[1].ID = 1, 2
	key := ed25519.NewKeyFromSeed(make([]byte, 32)).Public().(ed25519.PublicKey)
	return must(reconfig.NewDocument(reconfig.Change{Cluster: c.ID, Epoch: next.Epoch, Before: c.Digest(), Next: next,
		Until: time.Now(), Operators: reconfig.Operators{Quorum: 1, Keys: []ed25519.PublicKey{key}}}))
}

// TCP, TLS, the reconfiguration, admission and the barrier take one round trip each.
func TestEpochIsEnteredInFiveRoundTrips(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		replicas, s := overWAN(t)
		d, forged := changeOf(s.Status().Cluster, 70000), changeOf(s.Status().Cluster, 70001)
		replicas[3].enter(forged.Change.Next, forged)
		<-time.After(10 * roundTrip)
		for _, r := range replicas[:3] {
			r.enter(d.Change.Next, d)
		}
		closed := time.Now().Add(roundTrip / 2)
		err := s.Barrier(t.Context())
		if took := time.Since(closed); err != nil || took > 5*roundTrip+leastPause {
			t.Errorf("the barrier took %v: %v", took, err)
		}
		if got := s.Status().Cluster; got.Digest() != d.Change.Next.Digest() {
			t.Errorf("the session has the configuration %+v", got)
		}
	})
}

// An attacker who controls one replica after another never has f+1 reports.
func TestReportsOfAReconfigurationExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		replicas, s := overWAN(t)
		first := s.Status().Cluster
		forged := changeOf(first, 70000)
		for _, r := range replicas {
			r.enter(forged.Change.Next, forged)
			<-time.After(time.Minute)
			r.enter(first)
			<-time.After(15*time.Second + 10*roundTrip)
		}
		if status := s.Status(); status.Cluster.Epoch != first.Epoch || status.Connected.Len() != 4 {
			t.Errorf("the session is in epoch %d, and connected to %v", status.Cluster.Epoch, status.Connected)
		}
	})
}
