package succession

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/manage"
)

// storedCount is the durable state of an eagerResumer.
type storedCount struct {
	count int
	epoch uint32
	last  app.Position
}

// eagerResumer is an app.Resumer that counts updates, and stores each batch before it returns the results.
type eagerResumer struct {
	id   int
	disk *storedCount
	sent *sync.Map // the states that peers have sent, by position
}

func (a eagerResumer) Deliver(batch []app.Record) [][]byte {
	a.disk.epoch, a.disk.last = batch[0].Epoch, batch[len(batch)-1].Position()
	return app.Func(func(app.Record) []byte { a.disk.count++; return fmt.Append(nil, a.disk.count) }).Deliver(batch)
}

func (a eagerResumer) LastRecord() (uint32, app.Position, error) {
	return a.disk.epoch, a.disk.last, nil
}
func (a eagerResumer) Reset(uint32) { *a.disk = storedCount{} }

func (a eagerResumer) Gap(after, _ app.Position) {
	if after == (app.Position{}) {
		a.disk.epoch, a.disk.last = 0, after
	}
}

func (a eagerResumer) TransferPoint(at app.Position, requester int) error {
	if requester != a.id {
		a.sent.Store(at, *a.disk)
		return nil
	}
	vtime.Elapse(time.Second)
	if state, ok := a.sent.Load(at); ok {
		*a.disk = state.(storedCount)
		return nil
	}
	return errors.New("no peer has sent its state")
}

// TestResumersAheadOfForcedChange: all replicas crash, and only r1 and r2 return. Their applications have stored an
// update whose execution the write-ahead logs had not recorded yet. A forced change must keep a usable state, or be
// refused. In the control, the logs have every update.
//
//make:test-long
//make:test-virtual ahead/embedded
func TestResumersAheadOfForcedChange(t *testing.T) {
	for name, ahead := range map[string]bool{"control": false, "ahead": true} {
		t.Run(name, func(t *testing.T) {
			runResumers(t, recognized, func(c *storedCluster) { checkResumersAhead(c, ahead) })
		})
	}
}

func checkResumersAhead(c *storedCluster, ahead bool) {
	t, ctx, conn := c.t, c.fixture.limit(5*time.Minute), c.conn
	for i := range 5 {
		c.wantCount(i + 1)
	}
	vtime.Elapse(2 * time.Second)
	for _, id := range c.IDs() {
		c.Kill(id)
	}
	vtime.Elapse(time.Second) // a separate application ends
	for _, id := range []int{1, 2} {
		if ahead { // as if the log had lost the end of a sixth update
			c.disks[id].count++
			c.disks[id].last.Ordinal++
		}
		c.Restart(id)
	}
	vtime.Elapse(10 * time.Second)

	manager, key := c.Operator()
	manager.Confirm = func(_ string, p manage.Plan) error { t.Logf("the plan: %+v", *p.Survivors); return nil }
	if _, err := manager.Reconfigure(ctx, manage.Change{Survivors: true, Absent: []int{3, 4}}, key); err != nil {
		if !ahead || !strings.Contains(err.Error(), "application") {
			t.Fatal(err)
		}
		return
	}
	for _, id := range []int{3, 4} {
		c.Restart(id)
		vtime.Elapse(10 * time.Second)
	}
	if r, err := conn.Submit(c.limit(), []byte("add")); err != nil || string(r.Value) != "6" {
		t.Errorf("after the forced change, the count is %q, want 6; error: %v", r.Value, err)
		for _, id := range c.IDs() {
			t.Logf("r%d: %v", id, c.Replica(id).Status().Health.Reasons)
		}
	}
}

// TestDiscardedResumerIsReplaced: r4 returns with updates that a forced change has discarded. Its position is that of
// the newest checkpoint by chance, or it has lost its data directory.
//
//make:test-long
func TestDiscardedResumerIsReplaced(t *testing.T) {
	for _, lost := range []bool{false, true} {
		t.Run(fmt.Sprint("lost=", lost), func(t *testing.T) {
			runResumers(t, recognized, func(c *storedCluster) { checkDiscardedResumer(c, lost) })
		})
	}
}

func checkDiscardedResumer(c *storedCluster, lost bool) {
	c.discard("", func() {
		if lost {
			c.LoseDisk(4)
		}
	})
	for _, text := range passing {
		c.submit(string(text))
	}
	c.Reconfigure(config.Edits{Settings: []string{"limits.sessions=20000"}})
	vtime.Elapse(time.Second)
	c.disks[4].last = c.disks[1].last
	if lost {
		c.must(vfs.WriteFile(filepath.Join(c.Dir(4), config.ClusterFile), c.Config().Encode(), 0o644))
		c.disks[4].last.Ordinal += 100
	}
	c.startAfterRollback(4)
	c.submit("z")
	vtime.Elapse(10 * time.Second)
	if c.disks[4] != c.disks[1] {
		c.t.Errorf("r4 has %+v, and r1 has %+v", c.disks[4], c.disks[1])
	}
}
