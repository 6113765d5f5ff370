package overload_test

import (
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/sim/memfs"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/vfs"
)

// listingApp returns the same memory as each large result, so all that is allocated for results is the replica's.
type listingApp struct {
	listing []byte
	largest atomic.Int64 // bytes of the results of one batch
}

func (a *listingApp) Deliver(batch []app.Record) [][]byte {
	<-time.After(time.Duration(len(batch)) * 100 * time.Microsecond) // its work, in virtual time
	results, size := make([][]byte, len(batch)), 0
	for i := range batch {
		if string(batch[i].Payload) == "list" {
			results[i], size = a.listing, size+len(a.listing)
		}
	}
	a.largest.Store(max(a.largest.Load(), int64(size)))
	return results
}

// Updates that were executed one at a time are replayed together.
//
//make:test-long
func TestReplayOfLargeResultsNeedsNoMoreMemory(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	defer vfs.Mount("/replay", memfs.New("/replay"))()
	vtime.TestOn(t, vtime.NewNetwork(), func(t *testing.T) {
		c := testcluster.New(t, testcluster.Options{Dir: "/replay/c"})
		run := func(payload string, count int) (batchMiB, heapMiB int64) {
			a := &listingApp{listing: make([]byte, 1_000_000)}
			r := testcluster.Start(c, func(cfg config.Config) (*prime.Replica, error) { return prime.Open(cfg, a) })[0]
			defer r.Close()
			for range count {
				if _, err := testcluster.Submit(t.Context(), r, []byte(payload)); err != nil {
					t.Fatal(err)
				}
			}
			var m runtime.MemStats
			runtime.GC()
			runtime.ReadMemStats(&m)
			return a.largest.Load() >> 20, int64(m.HeapAlloc >> 20)
		}
		run("small", 300) // so that the first results of the replay do not predict the others
		batch, heap := run("list", 900)
		replayBatch, replayHeap := run("small", 1)
		t.Logf("results of one batch: %d MiB live, %d MiB in the replay; live heap: %d MiB, and %d MiB after the restart",
			batch, replayBatch, heap, replayHeap)
		if replayBatch > 128 || replayHeap > heap+256 {
			t.Error("the replay needs much more memory than the execution did")
		}
	})
}
