package e2e

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"

	"github.com/primebft/prime/cmd/prime-etcd/internal/testcluster"
)

// workload is one run of a row of TestScale, on keys with its own prefix.
type workload struct {
	ctx     context.Context
	clients []*clientv3.Client
	prefix  string
	size    int
	begun   time.Time // of the part that is measured
}

func (w *workload) key(i int) string { return fmt.Sprintf("%s%07d", w.prefix, i) }

// each calls do n times, from many goroutines.
func (w *workload) each(n int, do func(c *clientv3.Client, i int) error) error {
	var all errgroup.Group
	all.SetLimit(manyClients)
	for i := range n {
		all.Go(func() error { return do(w.clients[i%len(w.clients)], i) })
	}
	return all.Wait()
}

// fill puts n keys, 100 per transaction, and returns the revision before the first.
func (w *workload) fill(n int, options ...clientv3.OpOption) (before int64) {
	before = must(w.clients[0].Get(w.ctx, w.prefix)).Header.Revision
	return must(before, w.each((n+99)/100, func(c *clientv3.Client, batch int) error {
		var puts []clientv3.Op
		for i := batch * 100; i < min(n, batch*100+100); i++ {
			puts = append(puts, clientv3.OpPut(w.key(i), "value", options...))
		}
		_, err := c.Txn(w.ctx).Then(puts...).Commit()
		return err
	}))
}

// watch creates n watches, each on the key or prefix that key returns.
func (w *workload) watch(n int, key func(int) string, options ...clientv3.OpOption) []clientv3.WatchChan {
	watches := make([]clientv3.WatchChan, n)
	return must(watches, w.each(n, func(c *clientv3.Client, i int) error {
		watches[i] = c.Watch(w.ctx, key(i), append([]clientv3.OpOption{clientv3.WithCreatedNotify()}, options...)...)
		created := <-watches[i]
		return created.Err()
	}))
}

func awaitEvents(watches []clientv3.WatchChan, want int) error {
	for i, watch := range watches {
		if r := <-watch; len(r.Events) != want {
			return fmt.Errorf("watch %d has %d events, want %d: %v", i, len(r.Events), want, r.Err())
		}
	}
	return nil
}

func (w *workload) leases() error {
	ids := make([]clientv3.LeaseID, w.size)
	err := w.each(w.size, func(c *clientv3.Client, i int) error {
		granted, err := c.Grant(w.ctx, 600)
		if err == nil {
			ids[i] = granted.ID
			_, err = c.KeepAliveOnce(w.ctx, granted.ID)
		}
		return err
	})
	if err != nil {
		return err
	}
	return w.each(w.size, func(c *clientv3.Client, i int) error {
		_, err := c.Revoke(w.ctx, ids[i])
		return err
	})
}

func (w *workload) keysOfOneLease() error {
	id := must(w.clients[0].Grant(w.ctx, 600)).ID
	w.fill(w.size, clientv3.WithLease(id))
	_, err := w.clients[0].Revoke(w.ctx, id)
	return err
}

func (w *workload) liveWatches() error {
	watches := w.watch(w.size, w.key)
	w.fill(w.size)
	return awaitEvents(watches, 1)
}

func (w *workload) oldWatches() error {
	before := w.fill(25 * w.size)
	w.begun = time.Now()
	return awaitEvents(w.watch(w.size, w.key, clientv3.WithRev(before+1)), 1)
}

// watchedDeletion measures the write, and not the delivery: the events themselves are watches times keys.
func (w *workload) watchedDeletion() error {
	w.fill(25 * w.size)
	watches := w.watch(w.size, func(int) string { return w.prefix }, clientv3.WithPrefix())
	w.begun = time.Now()
	must(w.clients[0].Delete(w.ctx, w.prefix, clientv3.WithPrefix()))
	took := time.Since(w.begun)
	err := awaitEvents(watches, 25*w.size)
	w.begun = time.Now().Add(-took)
	return err
}

func (w *workload) transactions() error {
	return w.each(200, func(c *clientv3.Client, n int) error {
		var compares []clientv3.Cmp
		var puts []clientv3.Op
		for i := n * w.size; i < (n+1)*w.size; i++ {
			compares = append(compares, clientv3.Compare(clientv3.Version(w.key(i)), "=", 0))
			puts = append(puts, clientv3.OpPut(w.key(i), "value"))
		}
		r, err := c.Txn(w.ctx).If(compares...).Then(puts...).Commit()
		if err == nil && !r.Succeeded {
			err = fmt.Errorf("transaction %d has found its keys", n)
		}
		return err
	})
}

func (w *workload) compaction() error {
	c := w.clients[0]
	compact := func() error {
		_, err := c.Compact(w.ctx, must(c.Get(w.ctx, w.prefix)).Header.Revision, clientv3.WithCompactPhysical())
		return err
	}
	must(c.Delete(w.ctx, "", clientv3.WithPrefix()))
	w.fill(w.size)
	must(0, compact())
	w.fill(w.size)
	w.begun = time.Now()
	return compact()
}

var scaleRows = []struct {
	name string
	size int
	run  func(*workload) error
}{
	{"grant, renew and revoke n leases", 200, (*workload).leases},
	{"put n keys with one lease, and revoke it", 2000, (*workload).keysOfOneLease},
	{"create n watches, and send each an event", 200, (*workload).liveWatches},
	{"start n watches before a history of 25n puts", 100, (*workload).oldWatches},
	{"delete 25n keys that n watches cover, until acknowledged", 20, (*workload).watchedDeletion},
	{"200 transactions of n compares and n puts", 12, (*workload).transactions},
	{"compact n keys with two revisions each", 3000, (*workload).compaction},
}

// TestScale measures workloads at their usual size and at PRIME_ETCD_SCALE times that size, on prime-etcd and then on
// etcd. A cost that is a product of two sizes grows with the square of the factor. Without the variable, each workload
// is only tried, on prime-etcd.
func TestScale(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	factor, _ := strconv.Atoi(os.Getenv("PRIME_ETCD_SCALE"))
	if factor < 1 {
		t.Parallel()
	}
	lines := make([]string, len(scaleRows))
	measure := func(store string, endpoints ...string) {
		clients := connect(t, endpoints...)
		for i, row := range scaleRows {
			sizes := []int{row.size, factor * row.size}
			if factor < 1 {
				sizes = []int{2}
			}
			for run, size := range sizes {
				ctx, cancel := context.WithCancel(testcluster.Within(t))
				w := &workload{ctx, clients, fmt.Sprintf("row%d/run%d/", i, run), size, time.Now()}
				if err := row.run(w); err != nil {
					t.Errorf("%s: %s, n = %d: %v", store, row.name, size, err)
				}
				lines[i] += fmt.Sprintf(" %d ms |", time.Since(w.begun).Milliseconds())
				cancel()
			}
			t.Logf("%s: %s:%s", store, row.name, lines[i])
		}
	}
	c := testcluster.Start(t, testcluster.Options{})
	measure("prime-etcd", c.Endpoints()...)
	if c.Stop(); factor < 1 {
		return
	}
	// A watch at a follower of etcd may begin before writes that were already acknowledged.
	measure("etcd", leaderOf(t, testcluster.StartEtcd(t, 3, "")))
	table := fmt.Sprintf("\n| | n | prime-etcd, n | %[1]dn | etcd, n | %[1]dn |\n|---|--:|--:|--:|--:|--:|\n", factor)
	for i, row := range scaleRows {
		table += fmt.Sprintf("| %s | %d |%s\n", row.name, row.size, lines[i])
	}
	t.Log(table)
}
