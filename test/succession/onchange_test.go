package succession

import (
	"slices"
	"sync"
	"testing"
	"time"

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
			cfg := client.FromCluster(first, client.NewKey())
			cfg.OnChange = record(epochs)
			conn, err := client.Dial(c.limit(time.Second), cfg)
			c.must(err)
			t.Cleanup(func() { conn.Close() })
			return conn
		}
		open := func(epochs *[]uint32, skip bool) *follow.Follower {
			f, err := follow.Open(c.limit(time.Minute), follow.Config{Cluster: first, Key: client.NewKey(), Dir: root,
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
