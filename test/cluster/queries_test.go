package cluster

import (
	"errors"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sim/vtime"
)

// staleRegister answers queries as if it had never counted anything.
type staleRegister struct{ register }

func (*staleRegister) Query([]byte) ([]byte, bool) { return []byte("0 v0"), true }

// TestQueries: while one replica lies and a client writes, no read misses what anybody was told before it. A key that
// may only read does so and nothing else, and one that may only write does not read.
//
//make:test-race
func TestQueries(t *testing.T) { vtime.Test(t, testQueries) }

func testQueries(t *testing.T) {
	writer, reader, other := newCustomer("writer"), newCustomer("reader"), newCustomer("other")
	p := newPlan(t, 1, 0, func(c *config.Cluster, _ *config.Node) {
		c.Clients, c.Readers = [][32]byte{writer.id}, [][32]byte{reader.id, other.id}
	})
	for i, a := range []app.Application{&staleRegister{}, &register{}, &register{}, &register{}} {
		p.open(t, i+1, a)
	}
	for _, c := range []*customer{writer, reader, other} {
		if err := c.dial(t, p.current()); err != nil {
			t.Fatal(err)
		}
	}
	const updates = 20
	ctx := within(t)
	var told atomic.Int64 // the highest count that anybody was
	tell := func(value []byte) int64 {
		count, _ := strconv.ParseInt(strings.TrimSuffix(string(value), " v0"), 10, 64)
		for was := told.Load(); was < count && !told.CompareAndSwap(was, count); was = told.Load() {
		}
		return count
	}
	read := func(c *customer) (count int64) {
		before := told.Load()
		a, err := c.Query(ctx, []byte("get"))
		if count = tell(a.Value); err != nil || count < before {
			t.Errorf("%s reads %d after somebody was told %d: %v", c.name, count, before, err)
		}
		return count
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	for range updates {
		wg.Go(func() { read(reader); read(other); read(reader) })
		r, err := writer.Submit(ctx, []byte("add"))
		if err != nil {
			t.Fatal(err)
		}
		tell(r.Value)
		read(reader)
	}
	if _, err := other.Query(ctx, []byte("add")); !errors.Is(err, client.ErrNoQuery) {
		t.Errorf("a query that writes: %v", err)
	}
	if _, err := reader.Submit(ctx, []byte("add")); !errors.Is(err, client.ErrNotAdmitted) {
		t.Errorf("the reader submits: %v", err)
	}
	if _, err := writer.Query(ctx, []byte("get")); !errors.Is(err, client.ErrNotReader) {
		t.Errorf("the writer asks: %v", err)
	}
	if err := p.all[3].CloseNow(); err != nil || read(other) != updates {
		t.Errorf("with a replica less: %v", err)
	}
}
