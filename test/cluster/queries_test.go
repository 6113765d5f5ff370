package cluster

import (
	"errors"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sim/vtime"
)

// turnstile counts the updates "add". Their result is the count, as is that of "get", which is a query.
type turnstile struct {
	count int
	lies  bool // at queries: it has never counted anything
}

func (s *turnstile) Deliver(batch []app.Record) [][]byte {
	return app.Func(func(r app.Record) []byte {
		if string(r.Payload) == "add" {
			s.count++
		}
		return []byte(strconv.Itoa(s.count))
	}).Deliver(batch)
}

func (s *turnstile) Query(payload []byte) ([]byte, bool) {
	if s.lies {
		return []byte("0"), true
	}
	return []byte(strconv.Itoa(s.count)), string(payload) == "get"
}

// TestQueries: while one replica lies and a client writes, no read misses what anybody was told before it. A key that
// may only read does so and nothing else, and one that may only write does not read.
//
//make:test-race
func TestQueries(t *testing.T) { vtime.Test(t, testQueries) }

func testQueries(t *testing.T) {
	writer, reader, other := newCustomer(t, "writer"), newCustomer(t, "reader"), newCustomer(t, "other")
	p := newPlan(t, 1, 0, func(c *config.Cluster, _ *config.Node) {
		c.Clients, c.Readers = [][32]byte{writer.id}, [][32]byte{reader.id, other.id}
	})
	var replicas []*prime.Replica
	for i := range 4 {
		replicas = append(replicas, p.open(t, i+1, &turnstile{lies: i == 0}))
	}
	for _, c := range []*customer{writer, reader, other} {
		if err := c.dial(t, p.config(t, 1).Cluster); err != nil {
			t.Fatal(err)
		}
	}
	const updates = 20
	ctx := within(t)
	var told atomic.Int64 // the highest count that anybody was
	tell := func(value []byte) int64 {
		count, _ := strconv.ParseInt(string(value), 10, 64)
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
	if err := replicas[3].CloseNow(); err != nil || read(other) != updates {
		t.Errorf("with a replica less: %v", err)
	}
}
