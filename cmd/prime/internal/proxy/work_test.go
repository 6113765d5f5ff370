package proxy

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/vnet"
)

// countingNetwork counts the writes to each dialed address.
type countingNetwork struct {
	vnet.Network
	writes sync.Map // of *atomic.Int64
}

func (n *countingNetwork) Dial(ctx context.Context, from net.Addr, network, address string) (vnet.Stream, error) {
	conn, err := n.Network.Dial(ctx, from, network, address)
	if err != nil {
		return nil, err
	}
	count, _ := n.writes.LoadOrStore(address, new(atomic.Int64))
	return countedStream{conn, count.(*atomic.Int64)}, nil
}

type countedStream struct {
	vnet.Stream
	writes *atomic.Int64
}

func (s countedStream) Write(b []byte) (int, error) {
	s.writes.Add(1)
	return s.Stream.Write(b)
}

// Queries that arrive together share the writes to the replicas.
func TestQueriesShareWrites(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // an idle CPU writes at once
	const queries = 200
	network := &countingNetwork{Network: vtime.NewNetwork()}
	runOn(t, network, config.NewestRules, func(t *testing.T, f *fixture) {
		c := f.start()
		c.want("1", "POST /v1/updates", "add")
		writes := func() (sum int64) {
			synctest.Wait()
			for _, r := range f.config.Replicas {
				count, _ := network.writes.Load(r.Address)
				sum += count.(*atomic.Int64).Load()
			}
			return sum
		}
		before := writes()
		var callers sync.WaitGroup
		for range queries {
			callers.Go(func() {
				w := httptest.NewRecorder()
				r := httptest.NewRequest(http.MethodPost, "/v1/queries", strings.NewReader("get"))
				r.Header.Set("Authorization", "Bearer "+testToken)
				if c.proxy.ServeHTTP(w, r); w.Body.String() != "1" {
					t.Errorf("status %d: %s", w.Code, w.Body)
				}
			})
		}
		callers.Wait()
		got := writes() - before
		if t.Logf("%d writes for %d queries", got, queries); got > queries/2 {
			t.Errorf("want at most %d", queries/2)
		}
	})
}
