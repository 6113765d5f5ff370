package succession

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/primetest"
)

func settings(all ...string) config.Edits { return config.Edits{Settings: all} }

var anySetting = settings("limits.sessions=20000")

// obstacle is something that must succeed between the vote and the first update of the next epoch, and does not.
type obstacle struct {
	edits  config.Edits // anySetting if empty
	cause  func(c *trialCluster) (remedy func())
	reason string // in the refusal, and in the status of r2
}

func snapshotObstacle(fault snapshotFault, reason string) obstacle {
	return obstacle{reason: reason, cause: func(c *trialCluster) func() {
		c.breakSnapshots(fault, 1, 2, 3, 4)
		return func() { c.breakSnapshots(noSnapshotFault, 1, 2, 3, 4) }
	}}
}

func quotaObstacle(path, reason string) obstacle {
	return obstacle{reason: reason, cause: func(c *trialCluster) func() {
		c.setQuota(path)
		return func() { c.disk.SetHook(nil) }
	}}
}

var obstacles = map[string]obstacle{
	"WriteTo fails":        snapshotObstacle(writeFails, "unsupported value: NaN"),
	"WriteTo panics":       snapshotObstacle(writePanics, "index out of range"),
	"Snapshot fails":       snapshotObstacle(snapshotFails, "the index is locked"),
	"no snapshot":          snapshotObstacle(snapshotMissing, "it is being compacted"),
	"checkpoint quota":     quotaObstacle("/checkpoints/", "raise the quota"),
	"data directory quota": quotaObstacle("/trial.tmp", "cannot write the files of epoch 2"),
	"change file quota":    quotaObstacle("/epochs", "cannot store the reconfiguration"),
	"nearly full disk": {reason: "is nearly full", cause: func(c *trialCluster) func() {
		c.disk.nearlyFull.Store(true)
		return func() { c.disk.nearlyFull.Store(false) }
	}},
	"leftover log": {reason: "journal-2 exists already", cause: func(c *trialCluster) func() {
		dir := filepath.Join(c.Dir(2), "journal-2")
		c.must(vfs.MkdirAll(filepath.Join(dir, "old"), os.ModePerm))
		return func() { c.must(vfs.RemoveAll(dir)) }
	}},
	"application version": {edits: settings("application_version=1"), reason: "supports versions up to 0",
		cause: func(c *trialCluster) func() { return func() { c.newestVersion.Store(1) } }},
	"node.toml": {reason: "network.budget_bytes",
		edits: settings("limits.ordinal_window=2000", "limits.history=2000", "limits.checkpoint_ordinals=2000"),
		cause: func(c *trialCluster) func() {
			var was int
			c.editNode(2, func(n *config.Node) { was, n.Network.BudgetBytes = n.Network.BudgetBytes, 5<<20 })
			return func() { c.editNode(2, func(n *config.Node) { n.Network.BudgetBytes = was }) }
		}},
}

// Each obstacle is found before the vote. The cluster keeps ordering, and the same signed change succeeds after the
// remedy.
//
//make:test-long
//make:test-virtual change_file_quota
func TestChangeIsTriedBeforeTheVote(t *testing.T) {
	for name, o := range obstacles {
		t.Run(name, func(t *testing.T) {
			runTrial(t, func(c *trialCluster) {
				if o.edits.Settings == nil {
					o.edits = anySetting
				}
				c.wantOrdering()
				c.sign(o.edits)
				remedy := o.cause(c)
				c.wantRefusal("r2", o.reason)
				c.waitWarning(2, "no-votes", o.reason)
				remedy()
				c.must(c.submit())
				c.waitSecondEpoch()
			})
		})
	}
}

// A failed checkpoint shows in the status before any change, and voids the success of an earlier trial.
func TestChangeAfterFailedCheckpoint(t *testing.T) {
	runTrial(t, func(c *trialCluster) {
		d := c.sign(anySetting)
		_, err := c.vote(1, d)
		c.must(err)
		c.breakSnapshots(writeFails, 1, 2, 3, 4)
		for c.Replica(1).Status().Checkpoints.Skipped == 0 {
			c.wantOrdering()
		}
		if _, err := c.vote(1, d); err == nil || !strings.Contains(err.Error(), "NaN") {
			c.t.Errorf("r1 repeats its vote after a failed checkpoint: %v", err)
		}
		c.waitWarning(2, "no-votes", "NaN")
		if text := c.wantRefusal("r1, r2, r3, r4 did not vote"); strings.Contains(text, "--absent") {
			c.t.Errorf("the refusal suggests a change without a quorum: %s", text)
		}
	}, primetest.WithConfig(func(c *config.Cluster, _ *config.Node) { c.Limits.CheckpointOrdinals = 64 }))
}

// Snapshots that differ, as those of a map do, would keep the epoch from ending. No checkpoint has shown that yet.
func TestDifferingSnapshotsAreFoundBeforeTheVote(t *testing.T) {
	runTrial(t, func(c *trialCluster) {
		c.wantOrdering()
		c.sign(anySetting)
		c.breakSnapshots(snapshotDiffers, 1, 2, 3, 4)
		c.wantRefusal("the application states differ")
		c.breakSnapshots(noSnapshotFault, 1, 2, 3, 4)
		c.Checkpoint() // which ends the dispute
		c.must(c.submit())
		c.waitSecondEpoch()
	})
}

// A replica that cannot, or that says so, is like one that is down: the change proceeds without it, and it follows.
func TestReplicaThatCannotIsLeftOut(t *testing.T) {
	runTrial(t, func(c *trialCluster) {
		c.wantOrdering()
		c.sign(anySetting)
		c.breakSnapshots(writeFails, 1)
		c.wantRefusal("r1 did not vote", "--absent r1")
		c.must(c.submit(1))
		c.waitSecondEpoch()
	})
}

// Six replicas have a quorum without r1 and r2, but the four that remain would have none.
func TestQuorumAfterTheChange(t *testing.T) {
	runTrial(t, func(c *trialCluster) {
		c.wantOrdering()
		c.sign(config.Edits{Settings: []string{"k=0"}, Remove: []int{5, 6}})
		c.breakSnapshots(writeFails, 1, 2)
		if text := c.wantRefusal("r1, r2 did not vote"); strings.Contains(text, "--absent") {
			c.t.Errorf("the refusal suggests a change without a quorum: %s", text)
		}
		if err := c.submit(1, 2); err == nil || !strings.Contains(err.Error(), "the next epoch would stall") {
			c.t.Errorf("without r1 and r2: %v", err)
		}
		c.wantOrdering()
		c.breakSnapshots(noSnapshotFault, 1, 2)
		c.breakSnapshots(writeFails, 5) // which cannot prevent its own removal
		c.must(c.submit())
		c.wantOrdering()
		c.Kill(5)
		c.Kill(6)
	}, primetest.WithSize(1, 1))
}

// A key rotation waits while its voters lack space, and completes by itself after that.
func TestChangeRetryWithoutRoom(t *testing.T) {
	runTrial(t, func(c *trialCluster) {
		c.wantOrdering()
		c.setQuota("/checkpoints/")
		c.LoseDisk(4)
		c.Restart(4)
		for range 3 {
			c.Wait("r4 to report the refusals", func() bool {
				return strings.Count(c.Replica(4).Status().State, "raise the quota") == 3
			})
			c.wantOrdering()
			vtime.Elapse(6 * time.Second)
		}
		c.disk.SetHook(nil)
		c.waitSecondEpoch()
	})
}

//make:test-long
func TestClaimedFailureDoesNotBlockRotation(t *testing.T) {
	runTrial(t, func(c *trialCluster) {
		c.wantOrdering()
		c.breakSnapshots(writeFails, 1)
		c.LoseDisk(6)
		c.Restart(6)
		c.waitSecondEpoch()
	}, primetest.WithSize(1, 1))
}

// A Byzantine replica that has a signed change requests votes without end.
func TestRepeatedRequestsCauseFewTrials(t *testing.T) {
	runTrial(t, func(c *trialCluster) {
		d := c.sign(anySetting)
		_, err := c.vote(1, d)
		c.must(err)
		before := c.snapshots.Load()
		for range 40 {
			vtime.Elapse(100 * time.Millisecond)
			_, err := c.vote(1, d)
			c.must(err)
		}
		if more := c.snapshots.Load() - before; more > 3 { // the peers may still have been writing the first checkpoint
			c.t.Errorf("40 requests have caused %d snapshots", more)
		}
		c.must(c.submit())
		c.waitSecondEpoch()
	})
}

// The next epoch needs the new r4, because r3 is down. It runs, but has no space for the state.
func TestStartedNewMemberIsTried(t *testing.T) {
	runTrial(t, func(c *trialCluster) {
		c.wantOrdering()
		c.startReplacement(&fragile{id: 4, on: c}, nil)
		c.Kill(3)
		c.setQuota(spareDir(4) + "/checkpoints/")
		if err := c.submit(3); err == nil || !strings.Contains(err.Error(), "r4: "+operator.CannotJoin) {
			c.t.Fatalf("with a new replica that has no space: %v", err)
		}
		c.wantOrdering()
		c.disk.SetHook(nil)
		vtime.Elapse(5 * time.Second)
		c.must(c.submit(3))
		c.wantOrdering()
		c.Kill(4)
	})
}

// A failure between the vote and the end of the epoch pauses the cluster. The status names the cause, and the change
// completes after the remedy with no update lost.
//
//make:test-long
//make:test-virtual WriteTo_fails
func TestFailureAfterTheVote(t *testing.T) {
	for _, name := range []string{"WriteTo fails", "no snapshot", "checkpoint quota"} {
		t.Run(name, func(t *testing.T) {
			runTrial(t, func(c *trialCluster) {
				c.wantOrdering()
				d, running := c.sign(anySetting), c.Config()
				var votes []reconfig.Vote
				for _, id := range c.IDs() {
					v, err := c.vote(id, d)
					c.must(err)
					votes = append(votes, v)
				}
				decision, err := reconfig.NewDecision(running, d, votes)
				c.must(err)
				c.wantOrdering()
				remedy, conn := obstacles[name].cause(c), c.dial(1)
				defer conn.Close()
				_, err = conn.Decide(c.t.Context(), decision.Payload())
				c.must(err)
				c.waitWarning(2, "epoch-end", obstacles[name].reason)
				if h := c.Replica(2).Status().Health; h.Condition == "ok" {
					c.t.Error("r2 is ok although its epoch does not end")
				}
				if remedy(); name == "WriteTo fails" { // as with a corrected program
					for _, id := range c.IDs() {
						c.Restart(id)
					}
				}
				c.waitSecondEpoch()
			})
		})
	}
}
