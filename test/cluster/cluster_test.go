package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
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
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/lab/transport/transporttest"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/manage"
	"github.com/primebft/prime/threshold/bls"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// patience is how long a test waits for something that has to happen.
const patience = 60 * time.Second

// plan is a test cluster with an operator. Unlike primetest, it lets a test start each replica by itself, with any
// application, options and files. The call that starts its last replica waits until all run.
type plan struct {
	*testcluster.Cluster
	operators
	all     []*resident // by ID-1
	started bool
}

// newPlan creates a cluster, and starts no replica.
func newPlan(tb testing.TB, f, k int, change func(*config.Cluster, *config.Node)) *plan {
	tb.Helper()
	key := client.NewKey()
	p := &plan{Cluster: testcluster.New(tb, testcluster.Options{F: f, K: k, Configure: change, Deal: dealShares}),
		operators: operators{key: key, who: testcluster.Operators(key)}}
	p.InstallOperator(key)
	for _, r := range p.Config.Replicas {
		p.all = append(p.all, &resident{name: fmt.Sprint("r", r.ID), dir: p.ReplicaDir(r.ID)})
	}
	return p
}

// startPlan creates a cluster, and starts its replicas with ledgers.
func startPlan(tb testing.TB, f, k int, change func(*config.Cluster, *config.Node)) (*plan, []*resident) {
	tb.Helper()
	p := newPlan(tb, f, k, change)
	return p, p.residents(tb)
}

// withoutOperators removes the operator from the directories of the replicas, before they start.
func (p *plan) withoutOperators(tb testing.TB) *plan {
	tb.Helper()
	for _, r := range p.all {
		remove(tb, filepath.Join(r.dir, reconfig.OperatorsFile))
	}
	return p
}

// current returns the configuration that r1 has stored.
func (p *plan) current() config.Cluster { return p.Load(1).Cluster }

// manager runs the operator's commands in the directory of r1, and confirms every question.
func (p *plan) manager() manage.Cluster {
	return manage.Cluster{Dir: p.ReplicaDir(1), Confirm: func(string, manage.Plan) error { return nil }}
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

// open starts replica i, 1..n, which is closed when the test ends.
func (p *plan) open(tb testing.TB, i int, a app.Application, options ...prime.Option) *prime.Replica {
	tb.Helper()
	p.all[i-1].openWith(tb, p.Load(i), a, append(options, prime.WithChecks())...)
	p.awaitFirstStart(tb)
	return p.all[i-1].Replica
}

// awaitFirstStart waits until all replicas run, if the last of them has just been opened for the first time.
func (p *plan) awaitFirstStart(tb testing.TB) {
	tb.Helper()
	if !p.started && !slices.ContainsFunc(p.all, func(r *resident) bool { return r.Replica == nil }) {
		p.started = true
		testcluster.WaitRunning(tb, p.all...)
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
	all := make([]*prime.Replica, p.Group.N())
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

// refusal returns the error of prime.Open. If the replica starts, it is closed at once.
func refusal(cfg prime.Config, a app.Application, options ...prime.Option) error {
	r, err := prime.Open(cfg, a, options...)
	if err == nil {
		_ = r.CloseNow()
	}
	return err
}

// unusedAddress returns a loopback address at which nothing listens.
func unusedAddress(tb testing.TB) string {
	tb.Helper()
	r, err := testcluster.Addresses(0)
	if err != nil {
		tb.Fatal(err)
	}
	return r.PeerAddress
}
