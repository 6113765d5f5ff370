package primetest_test

import (
	"context"
	"crypto"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/primetest"
)

// tally counts the updates "add". A batch takes 10 to 60 ms, like the commit of a database on a busy disk.
type tally struct {
	mu    sync.Mutex
	count int64
	after map[uint64]int64 // the count at the end of each ordinal
}

func (c *tally) Deliver(batch []app.Record) [][]byte {
	<-time.After(10*time.Millisecond + rand.N(50*time.Millisecond))
	c.mu.Lock()
	defer c.mu.Unlock()
	results := make([][]byte, len(batch))
	for i, r := range batch {
		if string(r.Payload) == "add" {
			c.count++
		}
		results[i], c.after[r.Ordinal] = fmt.Append(nil, c.count), c.count
	}
	return results
}

func (c *tally) Query(payload []byte) ([]byte, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return fmt.Append(nil, c.count), string(payload) == "get"
}

// observedKey notes when its client signs an update.
type observedKey struct {
	crypto.Signer
	signed atomic.Bool
}

func (k *observedKey) Sign(random io.Reader, statement []byte, o crypto.SignerOpts) ([]byte, error) {
	k.signed.Store(true)
	return k.Signer.Sign(random, statement, o)
}

// The loop of "Wait for a change" in docs/develop/reads.md must show the last update of a burst.
//
// While writes keep the answers from matching, the client orders its query. Later updates of the same ordinal are not
// in that answer, so the next QueryAfter must not wait for a later ordinal.
//
//make:test-slow
//make:test-long
func TestWatcherSeesTheLastUpdateOfABurst(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	network := vtime.NewNetwork()
	network.Latency = 2 * time.Millisecond
	vtime.TestOn(t, network, func(t *testing.T) {
		c := primetest.New(t, func(int, string) (*tally, error) { return &tally{after: map[uint64]int64{}}, nil })
		c.Kill(4) // three replicas differ more often than four, which shortens the test
		watcherKey := &observedKey{Signer: c.ClientKey()}
		watcher, writer := dialSecond(t, c, watcherKey), dialSecond(t, c, c.ClientKey())

		var shown atomic.Int64
		var answers []client.Answer
		ctx, stop := context.WithCancel(t.Context())
		var watching sync.WaitGroup
		watching.Go(func() {
			for ctx.Err() == nil {
				a, err := watcher.Query(ctx, []byte("get"))
				for ; err == nil; a, err = watcher.QueryAfter(ctx, a.Ordinal, []byte("get")) {
					count, _ := strconv.ParseInt(string(a.Value), 10, 64)
					shown.Store(count)
					answers = append(answers, a)
				}
				if !errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil {
					t.Error(err)
					return
				}
			}
		})

		const bursts = 40
		var written int64
		for burst := 0; burst < bursts && !t.Failed(); burst++ {
			var writes sync.WaitGroup
			// A burst ends with the write that follows the watcher's ordered query, or else after a second.
			watcherKey.signed.Store(false)
			for i, last := 0, false; i < 500 && !last; i++ {
				last = watcherKey.signed.Load()
				written++
				writes.Go(func() {
					if _, err := writer.Submit(t.Context(), []byte("add")); err != nil {
						t.Error(err)
					}
				})
				<-time.After(2 * time.Millisecond)
			}
			writes.Wait()
			ended := time.Now()
			for shown.Load() != written && time.Since(ended) < time.Minute {
				<-time.After(20 * time.Millisecond)
			}
			if late := time.Since(ended); late > 2*time.Second {
				t.Errorf("burst %d: the watcher showed the last update %v late", burst, late.Round(time.Second))
			}
		}
		stop()
		watching.Wait()

		c.WaitConverged()
		checkOrdinals(t, c.App(1), answers)
	})
}

// checkOrdinals checks that each answer reflects all updates of the ordinal that it names.
func checkOrdinals(t *testing.T, replica *tally, answers []client.Answer) {
	ordered, stale := 0, 0
	replica.mu.Lock()
	defer replica.mu.Unlock()
	for _, a := range answers {
		count, _ := strconv.ParseInt(string(a.Value), 10, 64)
		if a.Ordered {
			ordered++
		}
		if count < replica.after[a.Ordinal] {
			stale++
		}
	}
	t.Logf("%d answers, of which %d were ordered", len(answers), ordered)
	if stale > 0 {
		t.Errorf("%d answers lack updates of the ordinal that they name", stale)
	}
}

// dialSecond returns a client whose home is r2.
func dialSecond(t *testing.T, c *primetest.Cluster[*tally], key crypto.Signer) *client.Client {
	cfg := client.FromCluster(c.Config(), c.ClientKey())
	cfg.Home, cfg.Key = 2, key
	return testcluster.Dial(t, cfg)
}
