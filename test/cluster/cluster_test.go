package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/lab/transport/transporttest"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/threshold/bls"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// patience is how long a test waits for something that has to happen.
const patience = 60 * time.Second

// plan is a test cluster whose ports are already open. The call that starts its last replica waits until all run.
type plan struct {
	cluster  *testcluster.Cluster
	group    group.Group
	dir      string
	peers    []net.Listener
	clients  []net.Listener
	starting []*prime.Replica // by index; nil once all have run
}

// newPlan makes the folders of a cluster on loopback.
func newPlan(tb testing.TB, f, k int, change func(*config.Cluster, *config.Node)) *plan {
	tb.Helper()
	c := testcluster.New(tb, testcluster.Options{F: f, K: k, Configure: change, Deal: dealShares})
	p := &plan{cluster: c, group: c.Group, dir: c.Dir, starting: make([]*prime.Replica, c.Group.N())}
	for i := range c.Group.N() {
		peers, clients := c.Listeners(i + 1)
		p.peers, p.clients = append(p.peers, peers), append(p.clients, clients)
	}
	return p
}

func dealShares(c *config.Cluster) ([][]byte, error) {
	keys, err := bls.Deal(len(c.Replicas), group.MustNew(c.F, c.K).Quorum())
	if err != nil {
		return nil, err
	}
	for i := range c.Replicas {
		c.Replicas[i].ShareKey = keys.Public[i]
	}
	return keys.Secrets, nil
}

func listen(tb testing.TB) net.Listener {
	tb.Helper()
	return transporttest.Listen(tb)
}

// config is the configuration of replica i, 1..n.
func (p *plan) config(tb testing.TB, i int) prime.Config {
	tb.Helper()
	return p.cluster.Load(i)
}

// open starts replica i, which is closed when the test ends.
func (p *plan) open(tb testing.TB, i int, a app.Application, options ...prime.Option) *prime.Replica {
	tb.Helper()
	options = append([]prime.Option{prime.WithListeners(p.peers[i-1], p.clients[i-1]), prime.WithChecks()}, options...)
	r := openReplica(tb, p.config(tb, i), a, options...)
	p.opened(tb, i, r)
	return r
}

// opened records that replica i, 1..n, has been opened. If that completes the cluster's first start, it waits until all
// replicas run.
func (p *plan) opened(tb testing.TB, i int, r *prime.Replica) {
	tb.Helper()
	if p.starting == nil {
		return
	}
	if p.starting[i-1] = r; !slices.Contains(p.starting, nil) {
		testcluster.WaitRunning(tb, p.starting...)
		p.starting = nil
	}
}

// openReplica starts or restarts a replica, which is closed when the test ends.
func openReplica(tb testing.TB, cfg prime.Config, a app.Application, options ...prime.Option) *prime.Replica {
	tb.Helper()
	vtime.Elapse(time.Millisecond) // a replica numbers its updates from the microsecond of its start
	return testcluster.Open(tb, cfg, func(cfg prime.Config) (r *prime.Replica, err error) {
		wait.Until(tb, "the replica's ports are free", func() bool { // another test may be probing them
			r, err = prime.Open(cfg, a, options...)
			return !errors.Is(err, syscall.EADDRINUSE)
		})
		return r, err
	})
}

// openAll starts all replicas with applications that return what they are given.
func (p *plan) openAll(tb testing.TB) []*prime.Replica {
	tb.Helper()
	all := make([]*prime.Replica, p.group.N())
	for i := range all {
		all[i] = p.open(tb, i+1, echo)
	}
	return all
}

var echo = app.Func(func(r app.Record) []byte { return r.Payload })

func within(tb testing.TB) context.Context {
	tb.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	tb.Cleanup(cancel)
	return ctx
}

// replicasSubmit is quick for a test of the replicas' own Submit, or of replicas without client ports.
func replicasSubmit(c *config.Cluster, n *config.Node) {
	quick(c, n)
	testcluster.ReplicasSubmit(c, n)
}

// submit submits an update at a replica, and waits until that replica's application has it. It uses a listed client,
// unless the cluster lets replicas submit.
func submit(ctx context.Context, r *prime.Replica, payload []byte) (client.Result, error) {
	own, err := r.Submit(ctx, payload)
	if !errors.Is(err, prime.ErrReplicaUpdates) {
		return client.Result{Epoch: own.Epoch, Ordinal: own.Ordinal, Index: own.Index, Value: own.Result}, err
	}
	result, err := testcluster.Submit(ctx, r, payload)
	if err != nil {
		return result, err
	}
	return result, waitApplied(ctx, r, result.Ordinal)
}

func waitApplied(ctx context.Context, r *prime.Replica, ordinal uint64) error {
	return wait.Poll(ctx, func() error {
		if s := r.Status(); s.Application.Ordinal < ordinal {
			return fmt.Errorf("r%d is %s, and has applied ordinal %d of %d", s.Replica, s.State, s.Application.Ordinal,
				ordinal)
		}
		return nil
	})
}

// submitMany is submit for count updates at once. It checks their results.
func submitMany(ctx context.Context, r *prime.Replica, name string, count int) error {
	if err := submitManyOwn(ctx, r, name, count); !errors.Is(err, prime.ErrReplicaUpdates) {
		return err
	}
	conn, err := testcluster.ClientOf(ctx, r)
	if err != nil {
		return err
	}
	pending := make([]*client.Pending, count)
	for i := range pending {
		if pending[i], err = conn.SubmitAsync(ctx, fmt.Appendf(nil, "%s-%d", name, i)); err != nil {
			return fmt.Errorf("update %d of %s: %w", i, name, err)
		}
	}
	var last uint64
	for i, p := range pending {
		result, err := p.Result()
		if err != nil {
			return fmt.Errorf("update %d of %s: %w", i, name, err)
		}
		if want := fmt.Sprintf("%s-%d", name, i); string(result.Value) != want || result.Ordinal == 0 {
			return fmt.Errorf("update %d of %s: %+v, want %q", i, name, result, want)
		}
		last = max(last, result.Ordinal)
	}
	return waitApplied(ctx, r, last)
}

// mustSubmit is submitMany for the test's own goroutine.
func mustSubmit(tb testing.TB, r *prime.Replica, name string, count int) {
	tb.Helper()
	if err := submitMany(within(tb), r, name, count); err != nil {
		tb.Fatal(err)
	}
}

func submitManyOwn(ctx context.Context, r *prime.Replica, name string, count int) error {
	type outcome struct {
		i      int
		result prime.Result
		err    error
	}
	outcomes := make(chan outcome, count)
	for i := range count {
		r.SubmitAsync(ctx, fmt.Appendf(nil, "%s-%d", name, i), func(result prime.Result, err error) {
			outcomes <- outcome{i, result, err}
		})
	}
	for range count {
		o := <-outcomes
		if o.err != nil {
			return fmt.Errorf("update %d of %s: %w", o.i, name, o.err)
		}
		if want := fmt.Sprintf("%s-%d", name, o.i); string(o.result.Result) != want || o.result.Ordinal == 0 || o.result.Index == 0 {
			return fmt.Errorf("update %d of %s: %+v, want %q", o.i, name, o.result, want)
		}
	}
	return nil
}

// settle waits until all replicas have delivered so many updates, and checks that their streams are equal.
func settle(tb testing.TB, all []*prime.Replica, updates int) {
	tb.Helper()
	ctx := within(tb)
	var lowest uint64
	for i, r := range all {
		got := 0
		for rec, err := range r.Watch(ctx, 1) {
			if err != nil {
				tb.Fatalf("replica at %d, after %d of %d updates: %v; %+v", i, got, updates, err, r.Status())
			}
			if !rec.NoOp() {
				got++
			}
			if got == updates {
				lowest = max(lowest, rec.Ordinal)
				break
			}
		}
	}
	want, ok := all[0].DigestAt(lowest)
	if !ok {
		tb.Fatalf("ordinal %d is not held", lowest)
	}
	for i, r := range all[1:] {
		if got, ok := r.DigestAt(lowest); !ok || !bytes.Equal(got[:], want[:]) {
			tb.Errorf("stream of replica at %d up to ordinal %d is %x (%v), want %x", i+1, lowest, got, ok, want)
		}
	}
}

// latch is a mutex that lets virtual time advance while a goroutine waits for it. The zero value is unlocked.
type latch struct {
	once sync.Once
	held chan struct{}
}

func (l *latch) Lock() {
	l.once.Do(func() { l.held = make(chan struct{}, 1) })
	l.held <- struct{}{}
}

func (l *latch) Unlock() { <-l.held }
