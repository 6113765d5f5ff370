// Package clients tests, in virtual time, what one faulty replica can cost clients and commands.
package clients

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/sim/memfs"
	"github.com/primebft/prime/internal/sim/memnet"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/internal/sys/vnet"
	"github.com/primebft/prime/primetest"
)

const linkDelay = time.Millisecond

// origins is an application whose result is the replica that introduced the update.
type origins struct{ app.Pages }

func (*origins) Deliver(batch []app.Record) (results [][]byte) {
	for _, r := range batch {
		results = append(results, []byte{byte(r.Origin)})
	}
	return results
}

// portFault makes one client port faulty.
type portFault struct {
	address string
	hold    func() time.Duration // delays each write to it, if not nil
	hangs   func() bool          // decides whether a dial is never answered, if not nil
}

type network struct {
	*memnet.Network
	fault atomic.Pointer[portFault]
}

func (n *network) Dial(ctx context.Context, from net.Addr, kind, address string) (vnet.Stream, error) {
	if f := n.fault.Load(); f != nil && f.address == address && f.hangs != nil && f.hangs() {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	s, err := n.Network.Dial(ctx, from, kind, address)
	if err != nil {
		return nil, err
	}
	return &stream{s, n, address}, nil
}

type stream struct {
	vnet.Stream
	network *network
	address string
}

func (s *stream) Write(b []byte) (int, error) {
	if f := s.network.fault.Load(); f != nil && f.address == s.address && f.hold != nil {
		<-time.After(f.hold())
	}
	return s.Stream.Write(b)
}

type cluster struct {
	*primetest.Cluster[*origins]
	t       *testing.T
	network *network
}

type inMemory struct{ testing.TB }

func (inMemory) TempDir() string { return "/m" }

// run runs a subtest with four replicas.
func run(t *testing.T, name string, test func(*testing.T, *cluster), options ...primetest.Option) {
	t.Run(name, func(t *testing.T) {
		n := &network{Network: memnet.New()}
		n.Latency = linkDelay
		defer vfs.Mount("/m", memfs.New("/m"))()
		vtime.TestOn(t, n, func(t *testing.T) {
			c := primetest.New(inMemory{t}, func(int, string) (*origins, error) { return new(origins), nil },
				options...)
			test(t, &cluster{c, t, n})
		})
	})
}

func (c *cluster) breakPort(id int, f portFault) {
	f.address = c.Config().Replicas[id-1].ClientAddress
	c.network.fault.Store(&f)
}

// dial returns a client that is connected to all replicas.
func (c *cluster) dial(home int, retry time.Duration) *client.Client {
	cfg := client.FromCluster(c.Config(), c.ClientKey())
	cfg.Home, cfg.Retry = home, retry
	conn := testcluster.Dial(c.t, cfg)
	<-time.After(20 * linkDelay)
	return conn
}

// submit submits one update after another, and returns their latencies and origins.
func (c *cluster) submit(conn *client.Client, count int) (times []time.Duration, by []byte) {
	for range count {
		began := time.Now()
		r, err := conn.Submit(c.t.Context(), []byte("update"))
		c.must(err)
		times, by = append(times, time.Since(began)), append(by, r.Value[0])
	}
	return times, by
}

func (c *cluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}
