package succession

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/app/remote"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/primetest"
)

// These tests have a replica that can carry out a change, but not at the first attempt. It must not refuse its vote.

// wantChange submits a change, which must succeed within a time.
func (c *trialCluster) wantChange(within time.Duration) {
	c.t.Helper()
	c.sign(anySetting)
	begun := time.Now()
	c.must(c.submit())
	if took := time.Since(begun); took > within {
		c.t.Errorf("the change took %s, want at most %s", took, within)
	}
	c.waitSecondEpoch()
}

// skipSnapshots has some calls of Snapshot at each replica return app.ErrNoSnapshot. The next call is number 1.
func (c *trialCluster) skipSnapshots(calls ...int32) {
	var counts [8]atomic.Int32
	c.skips.Store(new(func(id int) bool { return slices.Contains(calls, counts[id].Add(1)) }))
}

func TestTrialWaitsForASnapshot(t *testing.T) {
	runTrial(t, func(c *trialCluster) {
		c.wantOrdering()
		end := time.Now().Add(15 * time.Second)
		c.skips.Store(new(func(int) bool { return time.Now().Before(end) }))
		c.wantChange(20 * time.Second)
	})
}

// The first snapshot is the trial's own, and the next two are those of the checkpoints that it requests.
func TestTrialRepeatsSkippedCheckpoints(t *testing.T) {
	runTrial(t, func(c *trialCluster) {
		c.wantOrdering()
		c.skipSnapshots(2, 3)
		c.wantChange(20 * time.Second)
	})
}

// Only r1 tries the change. Its peers skip the checkpoint that r1 has written, and request no other.
func TestTrialRepeatsACheckpointThatPeersSkip(t *testing.T) {
	runTrial(t, func(c *trialCluster) {
		c.wantOrdering()
		var counts [8]atomic.Int32
		c.skips.Store(new(func(id int) bool { return id != 1 && counts[id].Add(1) == 1 }))
		_, err := c.vote(1, c.sign(anySetting))
		c.must(err)
	})
}

// After a skipped checkpoint, the cluster ignores requests for another one for an hour.
func TestTrialDoesNotWaitForALongCheckpointInterval(t *testing.T) {
	runTrial(t, func(c *trialCluster) {
		c.wantOrdering()
		c.skipSnapshots(2)
		c.wantChange(20 * time.Second)
	}, hourlyCheckpoints)
}

var hourlyCheckpoints = primetest.WithConfig(func(c *config.Cluster, _ *config.Node) {
	c.Limits.CheckpointInterval = time.Hour
})

// With r4 down, the last checkpoint would need the differing r3. That no other checkpoint is due soon changes nothing.
func TestTrialNeedsAConfirmationDespiteALongInterval(t *testing.T) {
	runTrial(t, func(c *trialCluster) {
		c.wantOrdering()
		d := c.sign(anySetting)
		c.Kill(4)
		c.breakSnapshots(snapshotDiffers, 3)
		_, err := c.vote(3, d)
		if _, first := c.vote(1, d); err == nil || first == nil {
			c.t.Errorf("a replica has voted: r3: %v; r1: %v", err, first)
		}
		c.Kill(3)
	}, hourlyCheckpoints)
}

// The slow process of r2 loses its connection while it writes the trial's snapshot, and returns three seconds later.
func TestTrialWaitsForADetachedApplication(t *testing.T) {
	var detach context.CancelFunc
	var serving sync.WaitGroup
	atSocket := func(a *fragile) (app.Application, error) {
		t := a.on.t
		if a.id != 2 {
			return a, nil
		}
		socket, path, err := listenAtSocket(t, a.id)
		first, cancel := context.WithCancel(t.Context())
		detach = cancel
		serving.Go(func() {
			options := remote.Options{Log: slog.New(slog.DiscardHandler)}
			_ = remote.Serve(first, path, a, options)
			vtime.Elapse(3 * time.Second)
			_ = remote.Serve(t.Context(), path, &fragile{id: a.id, on: a.on}, options)
		})
		t.Cleanup(serving.Wait)
		return socket, err
	}
	runTrialAs(t, atSocket, func(c *trialCluster) {
		c.wantOrdering()
		c.WaitConverged()
		c.breakSnapshots(writeIsSlow, 2)
		time.AfterFunc(time.Second, detach)
		c.wantChange(time.Minute)
	})
}

func withRules(rules int, mode config.StorageMode) []primetest.Option {
	edit := func(c *config.Cluster, n *config.Node) {
		c.Rules, c.AnyReader, n.Storage.Mode = rules, rules >= config.ReaderRules, mode
	}
	return []primetest.Option{primetest.WithReplicasSubmit(), primetest.WithConfig(edit)}
}

// Rules 5 are the last without checkpoint requests.
//
//make:test-long
//make:test-virtual rules_2_durable
func TestTrialIsBriefForEveryKindOfCluster(t *testing.T) {
	for _, rules := range []int{2, 5, config.NewestRules} {
		for _, mode := range []config.StorageMode{config.StorageDurable, config.StorageEphemeral} {
			t.Run(fmt.Sprint("rules ", rules, " ", mode), func(t *testing.T) {
				runTrial(t, func(c *trialCluster) {
					c.wantOrdering()
					c.wantChange(3 * time.Second)
				}, withRules(rules, mode)...)
			})
		}
	}
}
