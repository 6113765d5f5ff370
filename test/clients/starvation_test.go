package clients

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/sim/memfs"
	"github.com/primebft/prime/internal/sim/memnet"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/primetest"
)

// checkNoCallStarves has many goroutines call in a loop. If calls are served in order, about one call of each
// other goroutine finishes while a call waits. At most rounds may.
func checkNoCallStarves(t *testing.T, callers, rounds int64, call func() error) {
	var finished atomic.Int64
	var all sync.WaitGroup
	for range callers {
		all.Go(func() {
			for before := finished.Load(); before < 8*callers; before = finished.Load() {
				err := call()
				if others := finished.Add(1) - before; (err != nil || others > rounds*callers) && !t.Failed() {
					t.Errorf("a call waited for %d others, want at most %d; error: %v", others, rounds*callers, err)
				}
			}
		})
	}
	all.Wait()
}

// costly is an application that takes time for updates and queries.
type costly struct {
	app.Pages
	query time.Duration
}

func (*costly) Deliver(batch []app.Record) [][]byte {
	for _, r := range batch {
		if r.Seq%16 == 0 {
			<-time.After(2 * time.Millisecond)
		}
	}
	return make([][]byte, len(batch))
}

func (a *costly) Query([]byte) ([]byte, bool) {
	<-time.After(a.query)
	return nil, true
}

const briefQuery = 23 * time.Millisecond

func runCostly(t *testing.T, query time.Duration, test func(*testing.T, *primetest.Cluster[*costly])) {
	if testing.Short() {
		t.Skip("makes many calls")
	}
	defer vfs.Mount("/m", memfs.New("/m"))()
	vtime.TestOn(t, memnet.New(), func(t *testing.T) {
		test(t, primetest.New(inMemory{t}, func(int, string) (*costly, error) { return &costly{query: query}, nil },
			primetest.WithReplicasSubmit()))
	})
}

// There are more callers than the session window allows.
//
//make:test-long
func TestEmbeddedCallsAreNotStarved(t *testing.T) {
	runCostly(t, briefQuery, func(t *testing.T, c *primetest.Cluster[*costly]) {
		replica := c.Replica(2)
		checkNoCallStarves(t, 2200, 2, func() error {
			_, err := replica.Submit(t.Context(), []byte("x"))
			return err
		})
	})
}

// The queue, or even one query, takes longer than the second for which a client's query waits.
func TestEmbeddedQueriesAreNotStarved(t *testing.T) {
	for query, callers := range map[time.Duration]int64{briefQuery: 150, 1300 * time.Millisecond: 10} {
		t.Run(query.String(), func(t *testing.T) {
			runCostly(t, query, func(t *testing.T, c *primetest.Cluster[*costly]) {
				replica := c.Replica(2)
				checkNoCallStarves(t, callers, 2, func() error {
					_, err := replica.Query(t.Context(), nil)
					return err
				})
			})
		})
	}
}

// A query can wait for the earlier deferred ones, and then be the last of its own group. The timeout allows for that.
func TestRemoteQueriesAreNotStarved(t *testing.T) {
	runCostly(t, briefQuery, func(t *testing.T, c *primetest.Cluster[*costly]) {
		conn := c.Client()
		checkNoCallStarves(t, 150, 3, func() error {
			ctx, cancel := context.WithTimeout(t.Context(), 8*time.Second)
			defer cancel()
			_, err := conn.Query(ctx, nil)
			return err
		})
	})
}
