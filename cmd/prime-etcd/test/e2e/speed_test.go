package e2e

import (
	"cmp"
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

func putOf(bytes int) operation {
	value := strings.Repeat("v", bytes)
	return func(ctx context.Context, kv clientv3.KV, key string) error {
		_, err := kv.Put(ctx, key, value)
		return err
	}
}

// onOneKey makes the gets of a size find the value of its puts.
func onOneKey(do operation) operation {
	return func(ctx context.Context, kv clientv3.KV, _ string) error { return do(ctx, kv, speedKey(0)) }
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
func rate(name string, clients int, do operation) gauge {
	name = fmt.Sprintf("%s, %d clients", name, clients)
	return gauge{name, "%.0f", func(ctx context.Context, kvs []*clientv3.Client, long time.Duration) (float64, error) {
		var all sync.WaitGroup
		var count atomic.Int64
		errs, begun := make([]error, clients), time.Now()
		for who := range clients {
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

// contender is a cluster that is measured.
type contender struct {
	name      string
	endpoints []string
	processes []testcluster.Process
}

// contenders starts new clusters: four replicas and a frontend, three members of etcd, and the same as the first with
// the program in PRIME_ETCD_BASELINE, if that is set.
func contenders(t *testing.T) (all []contender, etcd *testcluster.Members) {
	c, etcd := testcluster.Start(t, testcluster.Options{}), testcluster.StartEtcd(t, 3, "")
	all = []contender{{"prime-etcd", c.Endpoints(), c.Processes()}, {"etcd", etcd.Endpoints, etcd.Processes}}
	if program := os.Getenv("PRIME_ETCD_BASELINE"); program != "" {
		c := testcluster.Start(t, testcluster.Options{Program: program})
		all = append(all, contender{"baseline", c.Endpoints(), c.Processes()})
	}
	return all, etcd
}

// TestSpeed measures the contenders in turn, PRIME_ETCD_SPEED times. Clients of etcd use all members, as they do unless
// told otherwise, or only the leader, which is faster. PRIME_ETCD_SIZES lists other value sizes than the default ones.
// Without PRIME_ETCD_SPEED, each measurement is only tried.
func TestSpeed(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	rounds, _ := strconv.Atoi(os.Getenv("PRIME_ETCD_SPEED"))
	long, leases, sizes := time.Second, 300, "16 9001 100003 600011 1572000"
	if rounds < 1 {
		t.Parallel()
		rounds, long, leases, sizes = 1, 0, 3, "1572000"
	}
	t.Run("usual", func(t *testing.T) {
		all, etcd := contenders(t)
		all = append(all, contender{name: "etcd's leader alone", endpoints: []string{leaderOf(t, etcd)}})
		put := putOf(speedValue)
		compareSpeed(t, all, rounds, long, latency("lone put", put), latency("lone linearizable get", getOne),
			rate("puts/s", manyClients, put), rate("linearizable gets/s", manyClients, getOne))
	})
	t.Run("leases", func(t *testing.T) {
		all, _ := contenders(t)
		t.Run("one", func(t *testing.T) { leaseCost(t, all, 1, leaseSeconds, max(1, rounds/3), long*leaseSeconds/3) })
		t.Run("many", func(t *testing.T) { leaseCost(t, all, leases, 10, rounds, long*7/2) })
	})
	for size := range strings.FieldsSeq(cmp.Or(os.Getenv("PRIME_ETCD_SIZES"), sizes)) {
		t.Run("bytes="+size, func(t *testing.T) {
			bytes := must(strconv.Atoi(size))
			put, get, clients := onOneKey(putOf(bytes)), onOneKey(getOne), min(manyClients, 1+(6<<20)/(1+bytes))
			all, _ := contenders(t)
			compareSpeed(t, all, rounds, long/4, latency(size+" B: lone put", put), latency(size+" B: lone get", get),
				rate(size+" B: puts/s", clients, put), rate(size+" B: gets/s", clients, get))
		})
	}
}

func compareSpeed(t *testing.T, all []contender, rounds int, long time.Duration, gauges ...gauge) {
	var stores [][]*clientv3.Client
	for _, c := range all {
		stores = append(stores, connect(t, c.endpoints...))
	}
	table := tableHead(all)
	for _, g := range gauges {
		figures := make([][]float64, len(all))
		for round := range rounds {
			for turn := range stores {
				i := (round + turn) % len(stores)
				figure, err := g.measure(testcluster.Within(t), stores[i], long)
				if err != nil && long > 0 { // on a machine that is slow enough, both stores give requests up
					t.Fatalf("%s of %s: %v", g.name, all[i].name, err)
				}
				figures[i] = append(figures[i], figure)
			}
		}
		table += tableRow(g.name, g.format, figures)
	}
	t.Log(table)
}

func tableHead(all []contender) string {
	head := "\n| | " + all[0].name + " |"
	for _, c := range all[1:] {
		head += " " + c.name + " | ratio (least to most) |"
	}
	return head + "\n|---|" + strings.Repeat("--:|", 2*len(all)-1) + "\n"
}

// tableRow shows the median of each contender's figures, and how the first one's relate to them in the same round.
func tableRow(name, format string, figures [][]float64) string {
	row := fmt.Sprintf("| %s | "+format+" |", name, median(figures[0]))
	for _, other := range figures[1:] {
		var ratios []float64
		for round := range other {
			ratios = append(ratios, figures[0][round]/other[round])
		}
		row += fmt.Sprintf(" "+format+" | %.2f (%.2f to %.2f) |", median(other), median(ratios), slices.Min(ratios),
			slices.Max(ratios))
	}
	return row + "\n"
}

// leaseCost measures the CPU time of idle clusters whose leases are kept alive, each by its own client. A round takes
// long, which should be the renewal period.
func leaseCost(t *testing.T, all []contender, leases int, seconds int64, rounds int, long time.Duration) {
	clients := make([][]*clientv3.Client, leases)
	for i := range clients {
		for _, c := range all {
			clients[i] = append(clients[i], testcluster.Client(t, c.endpoints...))
		}
	}
	var granting sync.WaitGroup
	for i := range leases {
		for _, client := range clients[i] {
			granting.Go(func() {
				lease, err := client.Grant(testcluster.Within(t), seconds)
				if err == nil {
					_, err = client.KeepAlive(t.Context(), lease.ID)
				}
				if err != nil && long > 0 {
					t.Error(err)
				}
			})
		}
		<-time.After(min(long, 3500*time.Millisecond) / time.Duration(leases)) // spreads the renewals
	}
	granting.Wait()
	used := func() (each []time.Duration) {
		for _, c := range all {
			var sum time.Duration
			for _, p := range c.processes {
				sum += must(p.Usage()).CPU
			}
			each = append(each, sum)
		}
		return each
	}
	figures := make([][]float64, len(all))
	for range rounds {
		before := used()
		<-time.After(long)
		for i, after := range used() {
			figures[i] = append(figures[i], 100*(after-before[i]).Seconds()/long.Seconds())
		}
	}
	for i, client := range clients[0] {
		if long > 0 && len(must(client.Leases(testcluster.Within(t))).Leases) < leases {
			t.Errorf("%s has lost leases, so its figure is too low", all[i].name)
		}
	}
	name := fmt.Sprintf("CPU while idle, leases of %d s: %d", seconds, leases)
	t.Log(tableHead(all) + tableRow(name, "%.1f %%", figures))
}
