package leaks

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"os"
	"runtime"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sim/memfs"
	"github.com/primebft/prime/internal/sim/memnet"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/primetest"
	"github.com/primebft/prime/receipt"
)

// newCounter returns an application that counts updates.
func newCounter(int, string) (*app.Map, error) {
	return app.NewMap(func(state map[string]string, _ app.Record) []byte {
		count, _ := strconv.Atoi(state["count"]) // 0 at first
		state["count"] = strconv.Itoa(count + 1)
		return []byte(state["count"])
	}, nil), nil
}

// inMemory is a test whose cluster keeps its files below /m.
type inMemory struct{ testing.TB }

func (inMemory) TempDir() string { return "/m" }

// usage is that of the whole cluster. heapKiB excludes the content of files.
type usage struct{ heapKiB, goroutines, files, sockets int }

const (
	// historyKiB is how much the heap may grow with each change: each replica buffers the test's updates and results
	// (queues.watch_bytes and reply_bytes), and the test's file system keeps the names of the changes' files.
	historyKiB = 12
	noiseKiB   = 1024 // buffers of connections
	// Each of the four replicas starts one goroutine when the follower first asks it for records, and one for blocks.
	// The follower's choice of replicas varies. A goroutine that leaks with each change adds at least 18.
	onDemandGoroutines = 4 * 2
)

func heapKiB() int {
	runtime.GC()
	runtime.GC() // the second collection empties sync.Pools
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc >> 10)
}

// measure waits for timeouts to expire. It takes the lowest of several counts, because periodic work can raise one.
func measure(disk *memfs.FS, network *memnet.Network) usage {
	u := usage{goroutines: math.MaxInt, files: math.MaxInt, sockets: math.MaxInt}
	for range 10 {
		<-time.After(3700 * time.Millisecond)
		synctest.Wait()
		u.goroutines = min(u.goroutines, runtime.NumGoroutine())
		u.files, u.sockets = min(u.files, len(disk.OpenFiles())), min(u.sockets, network.OpenSockets())
	}
	disk.SyncAll() // which frees removed files
	u.heapKiB = heapKiB() - disk.UsedBytes()>>10
	return u
}

// TestEpochsLevelOff runs four replicas, a follower and a client through reconfigurations, with updates in each epoch.
// `make leaks` sets PRIME_EPOCHS to 200.
func TestEpochsLevelOff(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	changes, err := strconv.Atoi(cmp.Or(os.Getenv("PRIME_EPOCHS"), "24"))
	if err != nil || changes < 24 || changes%4 != 0 {
		t.Fatal("PRIME_EPOCHS must be a multiple of 4, and at least 24")
	}
	disk, network := memfs.New("/m"), memnet.New()
	defer vfs.Mount("/m", disk)()
	var samples []usage
	vtime.TestOn(t, network, func(t *testing.T) {
		c := primetest.New(inMemory{t}, newCounter,
			primetest.WithReplicasSubmit(), primetest.WithReplicaOptions(prime.WithLogger(slog.New(slog.DiscardHandler))))
		client := c.Client()
		follower, _ := c.Follower()
		for change := 1; change <= changes; change++ {
			c.Reconfigure(config.Edits{Settings: []string{fmt.Sprint("limits.sessions=", 20000+change%2)}})
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			_, ownErr := c.Replica(1).Submit(ctx, []byte("a"))
			result, err := client.Submit(ctx, []byte("b"))
			err = errors.Join(ownErr, err, follower.Barrier(ctx))
			if cancel(); err != nil || int(result.Epoch) != change+1 {
				t.Fatalf("after change %d: epoch %d, %v", change, result.Epoch, err)
			}
			if change%(changes/4) == 0 {
				u := measure(disk, network)
				t.Logf("after %d changes: %+v", change, u)
				samples = append(samples, u)
			}
		}
		if all, err := receipt.Fetch(t.Context(), c.Config()); err != nil || len(all) != changes {
			t.Errorf("the replicas serve %d of %d changes, most of them from disk: %v", len(all), changes, err)
		}
	})
	first := samples[0]
	for i, u := range samples {
		if u.goroutines > first.goroutines+onDemandGoroutines || u.files > first.files || u.sockets > first.sockets ||
			u.heapKiB > first.heapKiB+noiseKiB+i*changes/4*historyKiB {
			t.Errorf("usage has grown from %+v to %+v in %d changes", first, u, i*changes/4)
		}
	}
}
