package clients

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/sim/memfs"
	"github.com/primebft/prime/internal/sim/memnet"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/primetest"
)

// Forty programs shed load with FailFast, and have a deadline of 5 s. A call that fails gets ErrOverloaded first.
//
//make:test-long
func TestFailFastReportsOverloadBeforeDeadline(t *testing.T) {
	if testing.Short() {
		t.Skip("overloads a cluster")
	}
	n := memnet.New()
	n.Latency = time.Millisecond
	defer vfs.Mount("/m", memfs.New("/m"))()
	vtime.TestOn(t, n, func(t *testing.T) {
		c := primetest.New(inMemory{t}, func(int, string) (*failFastApp, error) { return new(failFastApp), nil })
		var conns []*client.Client
		for range 40 {
			conn := testcluster.Dial(t, client.FromCluster(c.Config(), c.ClientKey()))
			defer conn.Close()
			conns = append(conns, conn, conn, conn, conn)
		}
		var served, refused, other atomic.Int32
		var callers sync.WaitGroup
		began := time.Now()
		for _, conn := range conns {
			callers.Go(func() {
				for at := time.Duration(0); at < 40*time.Second; at = time.Since(began) {
					ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
					_, err := conn.Submit(ctx, []byte("1"), client.FailFast())
					cancel()
					switch {
					case at < 20*time.Second: // admission adapts
					case err == nil:
						served.Add(1)
					case errors.Is(err, client.ErrOverloaded):
						refused.Add(1)
					default:
						other.Add(1)
					}
					<-time.After(time.Second)
				}
			})
		}
		callers.Wait()
		t.Logf("%d results, %d ErrOverloaded, %d other errors", served.Load(), refused.Load(), other.Load())
		if other.Load() > 2 {
			t.Error("calls reached their deadline without ErrOverloaded")
		}
	})
}

type failFastApp struct{ app.Pages }

func (*failFastApp) Deliver(batch []app.Record) [][]byte {
	for _, r := range batch {
		<-time.After(time.Duration(len(r.Payload)) * 50 * time.Millisecond)
	}
	return make([][]byte, len(batch))
}
