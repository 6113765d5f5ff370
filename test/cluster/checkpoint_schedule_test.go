package cluster

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/sim/vtime"
)

// reluctant provides no snapshots while skips is set. A full disk has the same effect.
type reluctant struct {
	savedHeadcount
	skips atomic.Bool

	mu        sync.Mutex
	delivered []app.Record // without payloads
}

func (a *reluctant) Deliver(batch []app.Record) [][]byte {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, r := range batch {
		r.Payload = nil
		a.delivered = append(a.delivered, r)
	}
	return a.savedHeadcount.Deliver(batch)
}

func (a *reluctant) Snapshot() (app.Snapshot, error) {
	if a.skips.Load() {
		return nil, app.ErrNoSnapshot
	}
	return a.savedHeadcount.Snapshot()
}

const scheduleInterval = 32

// submitUntil submits updates at r1 until it has executed an ordinal.
func (c *counting) submitUntil(ordinal uint64) {
	for c.all[0].Status().Executed < ordinal {
		c.submit(0)
	}
}

// afterCheckpointAtRest returns a healthy cluster whose r4 has returned from an outage by the checkpoint that its peers
// made at rest, halfway between two that were due.
func afterCheckpointAtRest(t *testing.T, rules int) (*counting, []reluctant) {
	c := newCounting(t, newPlan(t, 1, 0, func(c *config.Cluster, _ *config.Node) {
		c.Rules, c.Limits.OrdinalWindow, c.Limits.History, c.Limits.CheckpointOrdinals = rules, 8, 8, scheduleInterval
	}))
	apps := make([]reluctant, 4)
	for i := range apps {
		c.open(i, &apps[i])
	}
	c.submit(3)
	c.stop(3)
	skip := func(is bool) {
		for i := range 3 {
			apps[i].skips.Store(is)
		}
	}
	skip(true)
	c.submitUntil(5*scheduleInterval + scheduleInterval/2)
	wait.Until(t, "all applications have passed the last checkpoint", func() bool {
		return apps[1].count.Load() == uint64(c.count) && apps[2].count.Load() == uint64(c.count)
	})
	skip(false)
	apps[3].count.Store(0)
	c.open(3, &apps[3])
	wait.Until(t, "r4 has caught up", func() bool { return apps[3].count.Load() == uint64(c.count) })
	if at := c.all[3].Status().Checkpoints.Restored; at%scheduleInterval == 0 {
		t.Fatalf("r4 has installed the checkpoint of ordinal %d, want an unscheduled one", at)
	}
	c.submit(3)
	return c, apps
}

// TestCheckpointsStayAligned checks that such a replica makes the same checkpoints as its peers, so that they still
// become stable while another replica is down.
func TestCheckpointsStayAligned(t *testing.T) {
	skipIfShort(t)
	vtime.Test(t, testCheckpointsStayAligned)
}

func testCheckpointsStayAligned(t *testing.T) {
	c, _ := afterCheckpointAtRest(t, config.NewestRules)
	c.stop(2)
	before := c.all[0].Status().Executed
	c.submitUntil(before + 3*scheduleInterval)
	wait.Until(t, "a later checkpoint is stable", func() bool { return c.all[0].Status().Checkpoints.Stable > before })
}

// TestEpochEndsAtOneOrdinal checks that such a replica ends an epoch of rules 1 at the same ordinal as its peers. There
// the last ordinal is that of the next checkpoint that is due.
//
//make:test-long
func TestEpochEndsAtOneOrdinal(t *testing.T) { vtime.Test(t, testEpochEndsAtOneOrdinal) }

func testEpochEndsAtOneOrdinal(t *testing.T) {
	if testing.Short() {
		t.Skip("under protocol version 1, peers wait five seconds before they make an unscheduled checkpoint")
	}
	c, apps := afterCheckpointAtRest(t, 1)
	c.submitUntil(6*scheduleInterval + scheduleInterval/2 + 1)
	c.change(t, c.current(), config.Edits{Settings: []string{fmt.Sprint("rules=", config.NewestRules)}})
	ctx, cancel := context.WithCancel(t.Context())
	var load sync.WaitGroup
	for _, r := range c.all {
		load.Go(func() {
			for ctx.Err() == nil {
				_, _ = submit(ctx, r.Replica, []byte("count"))
			}
		})
	}
	wait.Until(t, "the next epoch runs", func() bool {
		first, last := c.all[0].Status(), c.all[3].Status()
		return first.Epoch == 2 && last.Epoch == 2 && last.Executed > 9*scheduleInterval
	})
	cancel()
	load.Wait()
	wait.Until(t, "r1 and r4 have equal counts", func() bool { return apps[0].count.Load() == apps[3].count.Load() })
	for i := range c.all {
		_ = c.all[i].CloseNow()
	}
	text := func(r app.Record) string {
		return fmt.Sprintf("epoch %d, origin r%d, number %d", r.Epoch, r.Origin, r.Seq)
	}
	first, end := map[app.Position]string{}, apps[0].delivered[len(apps[0].delivered)-1].Ordinal
	for _, r := range apps[0].delivered {
		first[r.Position()] = text(r)
	}
	for _, r := range apps[3].delivered {
		if want := first[r.Position()]; want != text(r) && r.Ordinal <= end {
			t.Errorf("at %s, r1 has delivered (%s) and r4 (%s)", r.Position(), want, text(r))
		}
	}
}
