package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"sync"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/primebft/prime/cmd/prime-etcd/internal/testcluster"
)

// window is what happened during a period with a light load.
type window struct {
	slowest, took time.Duration // of the requests, and of the action
	lasted        time.Duration // the whole period
	cpu           time.Duration // of all replicas and the frontend
}

// TestCompactionCost measures a compaction of PRIME_ETCD_COMPACTION keys, half of which were written twice, in this
// build and in release 3. A client alternates writes and linearizable reads meanwhile. The CPU time is that above an
// equal period without a compaction. It needs a quiet machine.
func TestCompactionCost(t *testing.T) {
	keys, err := strconv.Atoi(os.Getenv("PRIME_ETCD_COMPACTION"))
	if err != nil {
		t.Skip("only in make etcd-compaction, which sets PRIME_ETCD_COMPACTION")
	}
	var cpu [2]time.Duration
	t.Run("release3", func(t *testing.T) { _, cpu[0] = measureCompaction(t, buildRelease(t, release3.source(t)), keys) })
	t.Run("today", func(t *testing.T) {
		var slowest time.Duration
		if slowest, cpu[1] = measureCompaction(t, "", keys); slowest > 100*time.Millisecond {
			t.Errorf("a request took %v", slowest)
		}
	})
	if cpu[0] > 0 && cpu[1] > 2*cpu[0] {
		t.Errorf("%v of CPU time is more than twice the %v of release 3", cpu[1], cpu[0])
	}
}

func measureCompaction(t *testing.T, program string, keys int) (slowest, cpu time.Duration) {
	c := testcluster.Start(t, testcluster.Options{Program: program})
	client, ctx := testcluster.Client(t, c.Fronts[0].URL), t.Context()
	for _, stride := range []int{1, 2} {
		for key := 0; key < keys; {
			var nested []clientv3.Op
			for len(nested) < 63 && key < keys {
				var puts []clientv3.Op
				for ; len(puts) < 64 && key < keys; key += stride {
					puts = append(puts, clientv3.OpPut(fmt.Sprintf("key/%08d", key), "value"))
				}
				nested = append(nested, clientv3.OpTxn(nil, puts, nil))
			}
			must(client.Txn(ctx).Then(nested...).Commit())
		}
	}
	nothing := func() {}
	observe(t, c, client, 3*time.Second, nothing) // the replicas finish the load
	revision := must(client.Put(ctx, "probe", "")).Header.Revision
	during := observe(t, c, client, 8*time.Second, func() {
		_, err := client.Compact(ctx, revision, clientv3.WithCompactPhysical())
		if err != nil && (program == "" || !errors.Is(err, rpctypes.ErrTimeout)) { // release 3 may block for too long
			t.Error(err)
		}
	})
	after := observe(t, c, client, 4*time.Second, nothing)
	cpu = during.cpu - time.Duration(float64(after.cpu)*during.lasted.Seconds()/after.lasted.Seconds())
	t.Logf("%d keys: the compaction took %v and %v of CPU time; the slowest request took %v, and %v without it", keys,
		during.took.Round(time.Millisecond), cpu.Round(time.Millisecond), during.slowest.Round(time.Millisecond),
		after.slowest.Round(time.Millisecond))
	return during.slowest, cpu
}

// observe sends a request every 20 ms while an action runs, and at least for the given time.
func observe(t *testing.T, c *testcluster.Cluster, kv clientv3.KV, least time.Duration, action func()) (w window) {
	cpu := func() (sum time.Duration) {
		for _, p := range c.Processes() {
			sum += must(p.Usage()).CPU
		}
		return sum
	}
	before, begun := cpu(), time.Now()
	acting, done := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		defer done()
		action()
		w.took = time.Since(begun)
	})
	next := time.NewTicker(20 * time.Millisecond)
	defer next.Stop()
	for i := 0; acting.Err() == nil || time.Since(begun) < least; i++ {
		<-next.C
		call, op := time.Now(), []clientv3.Op{clientv3.OpPut("probe", ""), clientv3.OpGet("probe")}[i%2]
		for _, err := kv.Do(t.Context(), op); err != nil; _, err = kv.Do(t.Context(), op) {
			if t.Logf("a request failed after %v: %v", time.Since(call), err); time.Since(call) > time.Minute {
				t.FailNow()
			}
			<-next.C
		}
		w.slowest = max(w.slowest, time.Since(call))
	}
	running.Wait()
	w.cpu, w.lasted = cpu()-before, time.Since(begun)
	return w
}
