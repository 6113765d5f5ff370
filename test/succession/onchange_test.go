package succession

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/follow"
	"github.com/primebft/prime/manage"
)

// The callbacks block until all calls have returned. A follower waits for those that do not block.
func TestOnChangeGetsEveryEpoch(t *testing.T) {
	run(t, func(t *testing.T, c cluster) {
		first, released := c.Config(), make(chan struct{})
		release := sync.OnceFunc(func() { close(released) })
		defer release()
		var running, late, followed, prompt, newest []uint32
		record := func(epochs *[]uint32) func(config.Cluster) {
			return func(next config.Cluster) {
				<-released
				<-time.After(100 * time.Millisecond)
				*epochs = append(*epochs, next.Epoch)
			}
		}
		dial := func(epochs *[]uint32) *client.Client {
			cfg := client.FromCluster(first, c.ClientKey())
			cfg.OnChange = record(epochs)
			conn, err := client.Dial(c.limit(time.Second), cfg)
			c.must(err)
			t.Cleanup(func() { conn.Close() })
			return conn
		}
		open := func(epochs *[]uint32, skip bool) *follow.Follower {
			ctx := c.limit(time.Minute)
			defer context.AfterFunc(ctx, release)() // a failed Open waits for the callback
			f, err := follow.Open(ctx, follow.Config{Cluster: first, Key: c.ClientKey(), Dir: root,
				OnChange: record(epochs), SkipEpochs: skip}, new(counter))
			c.must(err)
			t.Cleanup(func() { f.Close() })
			return f
		}
		conn := dial(&running)
		c.Kill(3)
		c.Kill(4)
		c.force(manage.Change{Absent: []int{3, 4}})
		c.Restart(3)
		c.Restart(4)
		c.WaitConverged()
		c.wipe(1)
		c.Reconfigure(config.Edits{Settings: []string{"limits.sessions=20000"}})
		c.Reconfigure(config.Edits{Settings: []string{"limits.sessions=30000"}})
		c.Kill(4)
		conns, f := []*client.Client{conn, dial(&late)}, open(&followed, false)
		for _, conn := range conns {
			c.add(conn, 1)
			_, err := conn.Query(c.limit(time.Minute), nil)
			c.must(err)
		}
		release()
		c.must(f.Close())
		for _, conn := range conns {
			c.must(conn.Close())
		}
		if want := []uint32{2, 3, 4, 5}; !slices.Equal(running, want) || !slices.Equal(late, want) ||
			!slices.Equal(followed, want) {
			t.Errorf("a running client got %v, a late one %v, and a follower %v; want %v", running, late, followed, want)
		}
		open(&prompt, false)
		if !slices.Equal(prompt, followed) {
			t.Errorf("Open returned after epochs %v, want %v", prompt, followed)
		}
		open(&newest, true)
		if !slices.Equal(newest, []uint32{5}) {
			t.Errorf("with SkipEpochs, Open returned after epochs %v, want 5", newest)
		}
	})
}

// epochChecker counts the records that arrive before OnChange has their epoch.
type epochChecker struct {
	counter
	epoch, early atomic.Uint32
}

func (a *epochChecker) Deliver(batch []app.Record) [][]byte {
	for _, r := range batch {
		if r.Epoch > a.epoch.Load() {
			a.early.Add(1)
		}
	}
	return a.counter.Deliver(batch)
}

// A distant follower starts with a cluster.toml that is eight epochs old, as after eight days of rejuvenation.
//
//make:test-long
func TestOnChangePrecedesRecordsOfItsEpoch(t *testing.T) {
	n := newRoutedNetwork()
	runOn(t, n, func(t *testing.T, c cluster) {
		first := c.Config()
		for i := range 8 {
			c.Reconfigure(config.Edits{Settings: []string{fmt.Sprint("limits.sessions=", 20000+i)}})
		}
		c.add(c.Client(), 1)
		for _, r := range first.Replicas { // fetching one epoch takes four round trips of 100 ms
			n.routes.Store(r.ClientAddress, route{r.ClientAddress, 400 * time.Millisecond})
		}
		for _, silent := range []bool{false, true} {
			if silent {
				n.routes.Store(first.Replicas[0].ClientAddress, blackHole)
			}
			a := new(epochChecker)
			f, err := follow.Open(c.limit(time.Minute), follow.Config{Cluster: first, Key: c.ClientKey(), Dir: root,
				OnChange: func(next config.Cluster) { a.epoch.Store(next.Epoch) }}, a)
			c.must(err)
			if got, want := a.epoch.Load(), c.Config().Epoch; got != want || a.early.Load() > 0 {
				t.Errorf("silent replica: %v; after Open, OnChange has epoch %d of %d; %d records came before their epoch",
					silent, got, want, a.early.Load())
			}
			c.must(f.Close())
		}
	})
}
