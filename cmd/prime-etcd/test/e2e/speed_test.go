package e2e

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/primebft/prime/cmd/prime-etcd/internal/testcluster"
	"github.com/primebft/prime/internal/lab/wait"
)

// What is measured with.
const (
	speedKeys   = 128
	speedValue  = 256 // bytes
	manyClients = 100
	connections = 10 // which they share
	// leaseSeconds is what etcd's locks and elections ask for.
	leaseSeconds = 60
)

type operation func(ctx context.Context, kv clientv3.KV, key string) error

func putOne(ctx context.Context, kv clientv3.KV, key string) error {
	_, err := kv.Put(ctx, key, strings.Repeat("v", speedValue))
	return err
}

func getOne(ctx context.Context, kv clientv3.KV, key string) error {
	response, err := kv.Get(ctx, key)
	if err == nil && len(response.Kvs) != 1 {
		err = fmt.Errorf("%s is not there", key)
	}
	return err
}

func speedKey(i int) string { return fmt.Sprintf("key%03d", i) }

// gauge is a row of the table: it measures something for so long.
type gauge struct {
	name, format string
	measure      func(ctx context.Context, kvs []*clientv3.Client, long time.Duration) (float64, error)
}

// latency is the median of one client, in milliseconds.
func latency(name string, do operation) gauge {
	return gauge{name, "%.2f ms", func(ctx context.Context, kvs []*clientv3.Client, long time.Duration) (float64, error) {
		var times []float64
		for begun := time.Now(); len(times) == 0 || time.Since(begun) < long; {
			call := time.Now()
			if err := do(ctx, kvs[0], speedKey(rand.IntN(speedKeys))); err != nil {
				return 0, err
			}
			times = append(times, time.Since(call).Seconds()*1000)
		}
		return median(times), nil
	}}
}

// rate is the operations a second of many clients, each of which waits for its answer.
func rate(name string, do operation) gauge {
	return gauge{name, "%.0f", func(ctx context.Context, kvs []*clientv3.Client, long time.Duration) (float64, error) {
		var all sync.WaitGroup
		var count atomic.Int64
		errs, begun := make([]error, manyClients), time.Now()
		for who := range manyClients {
			all.Go(func() {
				for first := true; errs[who] == nil && (first || time.Since(begun) < long); first = false {
					errs[who] = do(ctx, kvs[who%len(kvs)], speedKey(rand.IntN(speedKeys)))
					count.Add(1)
				}
			})
		}
		all.Wait()
		return float64(count.Load()) / time.Since(begun).Seconds(), errors.Join(errs...)
	}}
}

func median(all []float64) float64 { return slices.Sorted(slices.Values(all))[len(all)/2] }

// connect returns connections to a store that has all keys.
func connect(t *testing.T, endpoints ...string) (kvs []*clientv3.Client) {
	for range connections {
		kvs = append(kvs, testcluster.Client(t, endpoints...))
	}
	var puts []clientv3.Op
	for i := range speedKeys {
		puts = append(puts, clientv3.OpPut(speedKey(i), strings.Repeat("v", speedValue)))
	}
	must(kvs[0].Txn(testcluster.Within(t)).Then(puts...).Commit())
	return kvs
}

// leaderOf is the endpoint of the member of etcd that leads.
func leaderOf(t *testing.T, m *testcluster.Members) (leader string) {
	ctx, client := testcluster.Within(t), testcluster.Client(t, m.Endpoints...)
	err := wait.Poll(ctx, func() error {
		for _, leader = range m.Endpoints {
			if s, err := client.Status(ctx, leader); err == nil && s.Leader == s.Header.MemberId {
				return nil
			}
		}
		return errors.New("no member leads")
	})
	return must(leader, err)
}

// TestSpeed measures four replicas and a front beside three members of etcd, in turn, PRIME_ETCD_SPEED times. Clients
// of etcd use all members, as they do unless told otherwise, or only the leader, which is faster. Without the variable
// each is only tried.
func TestSpeed(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	rounds, _ := strconv.Atoi(os.Getenv("PRIME_ETCD_SPEED"))
	long, idle := time.Second, time.Duration(max(1, rounds/3))*leaseSeconds/3*time.Second // whole renewal periods
	if rounds < 1 {
		t.Parallel()
		rounds, long, idle = 1, 0, 100*time.Millisecond
	}
	c, m := testcluster.Start(t, testcluster.Options{}), testcluster.StartEtcd(t, 3, "")
	stores := [][]*clientv3.Client{connect(t, c.Endpoints()...), connect(t, m.Endpoints...), connect(t, leaderOf(t, m))}
	gauges := []gauge{latency("lone put", putOne), latency("lone linearizable get", getOne),
		rate("puts/s, 100 clients", putOne), rate("linearizable gets/s, 100 clients", getOne)}
	table := "\n| | prime-etcd | etcd | ratio (least to most) | etcd's leader alone | ratio |\n|---|--:|--:|--:|--:|--:|\n"
	for _, g := range gauges {
		var figures [3][]float64
		var ratios, toLeader []float64
		for round := range rounds {
			for turn := range stores {
				i := (round + turn) % len(stores)
				figure, err := g.measure(testcluster.Within(t), stores[i], long)
				if err != nil && long > 0 { // on a machine that is slow enough, both stores give requests up
					t.Fatalf("%s of store %d: %v", g.name, i, err)
				}
				figures[i] = append(figures[i], figure)
			}
			ratios = append(ratios, figures[0][round]/figures[1][round])
			toLeader = append(toLeader, figures[0][round]/figures[2][round])
		}
		table += fmt.Sprintf("| %s | "+g.format+" | "+g.format+" | %.2f (%.2f to %.2f) | "+g.format+" | %.2f |\n", g.name,
			median(figures[0]), median(figures[1]), median(ratios), slices.Min(ratios), slices.Max(ratios),
			median(figures[2]), median(toLeader))
	}
	c.Stop()
	m.Stop()
	t.Log(table + idleShares(t, idle))
}

// idleShares is the row of clusters that have one lease that is kept alive. They are new ones, which have no garbage.
func idleShares(t *testing.T, long time.Duration) string {
	c, m := testcluster.Start(t, testcluster.Options{}), testcluster.StartEtcd(t, 3, "")
	for _, endpoints := range [][]string{c.Endpoints(), m.Endpoints} {
		client := testcluster.Client(t, endpoints...)
		must(client.KeepAlive(t.Context(), must(client.Grant(testcluster.Within(t), leaseSeconds)).ID))
	}
	used := func(processes []testcluster.Process) (sum time.Duration) {
		for _, p := range processes {
			sum += must(p.Usage()).CPU
		}
		return sum
	}
	<-time.After(long / 6) // the start is over
	ours, theirs := used(c.Processes()), used(m.Processes)
	<-time.After(long)
	ours, theirs = used(c.Processes())-ours, used(m.Processes)-theirs
	return fmt.Sprintf("| idle with one lease, of a processor | %.1f %% | %.1f %% | %.2f | | |\n",
		100*ours.Seconds()/long.Seconds(), 100*theirs.Seconds()/long.Seconds(), ours.Seconds()/theirs.Seconds())
}
