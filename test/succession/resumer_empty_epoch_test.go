package succession

import (
	"fmt"
	"testing"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/manage"
)

// runResumers runs a test with a cluster of eagerResumers.
func runResumers(t *testing.T, hosts []hosting, test func(*storedCluster)) {
	newApp := func(c *storedCluster, id int) app.Application { return eagerResumer{id, &c.disks[id], &c.sent} }
	runHosted(t, hosts, newApp, func(c *storedCluster, _ hosting) { test(c) })
}

// wantCount submits an update to a cluster of eagerResumers, and checks its result.
func (c *storedCluster) wantCount(want int) {
	c.t.Helper()
	r, err := c.conn.Submit(c.limit(), []byte("add"))
	if c.must(err); string(r.Value) != fmt.Sprint(want) {
		c.t.Errorf("the count is %s, want %d", r.Value, want)
	}
}

// A forced change ends an epoch without records, so the stored states name the epoch before that. They are the only
// copies, and must outlast a restart.
//
//make:test-long
//make:test-virtual embedded
func TestResumersRestartAfterAnEmptyEpoch(t *testing.T) {
	runResumers(t, recognized, func(c *storedCluster) {
		c.wantCount(1)
		manager, key := c.confirming()
		edits := config.Edits{Settings: []string{"limits.sessions=20000"}}
		_, err := manager.Reconfigure(c.limit(), manage.Change{Edits: edits}, key)
		c.must(err)
		vtime.Elapse(2 * time.Second)
		c.Kill(3)
		c.Kill(4)
		_, err = manager.Reconfigure(c.limit(), manage.Change{Survivors: true, Absent: []int{3, 4}}, key)
		c.must(err)
		vtime.Elapse(10 * time.Second)
		c.Kill(1)
		c.Kill(2)
		vtime.Elapse(time.Second) // a separate application ends
		if c.disks[1].epoch != 1 {
			c.t.Fatalf("the state of r1 is of epoch %d, so the test shows nothing", c.disks[1].epoch)
		}
		c.Restart(1)
		c.Restart(2)
		vtime.Elapse(10 * time.Second)
		for _, id := range []int{1, 2} {
			if c.disks[id].last == (app.Position{}) {
				c.t.Fatalf("r%d has discarded its application's state", id)
			}
		}
		for _, id := range []int{3, 4} {
			c.Restart(id)
			vtime.Elapse(10 * time.Second)
		}
		c.conn = c.Client()
		c.wantCount(2)
	})
}
