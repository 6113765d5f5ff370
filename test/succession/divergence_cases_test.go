package succession

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/apply/recovery"
	"github.com/primebft/prime/internal/ops/rejuvenate"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/health"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/manage"
	"github.com/primebft/prime/primetest"
)

// rejuvenationBlocker returns why a scheduler would start no turn; empty if it would start one.
func (c *mixedCluster) rejuvenationBlocker() string {
	cfg := c.Config()
	_, key := c.Operator()
	var answers []rejuvenate.Answer
	for _, r := range cfg.Replicas {
		conn, err := operator.Dial(c.limit(time.Second), r.ClientAddress, r.PublicKey, key)
		c.must(err)
		state, err := conn.State(c.limit(time.Second))
		c.must(errors.Join(err, conn.Close()))
		answers = append(answers, rejuvenate.Answer{State: state})
	}
	judged, err := rejuvenate.Judge(cfg, answers)
	c.must(err)
	return judged.Trouble()
}

// stayReady lets time pass, and checks every second that the replicas are ready and have no warning about checkpoints.
func (c *mixedCluster) stayReady(d time.Duration, ids ...int) {
	c.t.Helper()
	for range d / time.Second {
		vtime.Elapse(time.Second)
		for _, id := range ids {
			if s := c.Replica(id).Status(); s.Votes != nil || s.Health.Condition != prime.HealthOK {
				c.t.Fatalf("r%d: %+v, %+v", id, s.Health, s.Troubles)
			}
		}
	}
}

// Among equal states, f Byzantine voters cause no warning or refusal. They can be rejuvenated and replaced.
func TestByzantineVotersAmongEqualStates(t *testing.T) {
	for _, n := range clusterSizes() {
		for _, attack := range []string{"wrong-checkpoints", "two-checkpoints", "no-checkpoints"} {
			t.Run(fmt.Sprint(n, ",", attack), func(t *testing.T) {
				// The other correct replicas are slow, so r1 has the Byzantine votes long before it has a quorum's.
				programs := make([]program, n)
				for i := 1; i < n-(n-1)/3; i++ {
					programs[i].write = 3 * time.Second
				}
				runMixed(t, programs, func(c *mixedCluster) {
					correct := c.IDs()[:n-c.group.F()]
					for _, id := range c.IDs()[len(correct):] {
						c.Attack(id, attack)
					}
					c.submit("add")
					_ = c.backup(time.Second) // it only makes a checkpoint due
					c.stayReady(70*time.Second, correct...)
					c.must(c.backup(time.Minute))
					if why := c.rejuvenationBlocker(); strings.Contains(why, "checkpoints") {
						t.Fatal(why)
					}
					c.LoseDisk(n)
					c.Restart(n)
					c.Wait("a key rotation", func() bool { return c.Replica(n).Status().Epoch == 2 })
					c.WaitConverged()
					c.Replace(len(correct) + 1)
					c.wantHealed(0)
				})
			})
		}
	}
}

//make:test-long
//make:test-virtual within_an_epoch
func TestMissingSnapshots(t *testing.T) {
	skipping := func() []program { return []program{{}, {}, {skips: true}, {skips: true}} }
	t.Run("within an epoch", func(t *testing.T) {
		runMixed(t, skipping(), func(c *mixedCluster) {
			c.submit("add")
			_ = c.backup(time.Second) // it only makes a checkpoint due
			c.stayReady(time.Minute, c.IDs()...)
			vtime.Elapse(40 * time.Second)
			for _, id := range c.IDs() {
				if text := c.warning(id, health.CheckpointOverdue); !strings.Contains(text, "no vote is known from r3 r4") {
					t.Fatalf("r%d: %q", id, text)
				}
			}
			if why := c.rejuvenationBlocker(); !strings.Contains(why, health.CheckpointOverdue) {
				t.Fatalf("rejuvenation: %q", why)
			}
			clear(c.programs)
			c.Restart(3)
			c.Restart(4)
			vtime.Elapse(20 * time.Second)
			c.wantHealed(0)
		})
	})
	t.Run("at the end of an epoch", func(t *testing.T) {
		runMixed(t, skipping(), func(c *mixedCluster) {
			_ = c.failAfterVotes("add", time.Second) // the epoch cannot end
			// It is overdue after five seconds at the earliest.
			c.stayReady(3*time.Second, c.IDs()...)
			vtime.Elapse(15 * time.Second)
			for _, id := range c.IDs() {
				if h := c.Replica(id).Status().Health; h.Condition != prime.HealthStalled ||
					!strings.Contains(h.Reasons[0], "no vote is known from r3 r4") {
					t.Fatalf("r%d: %+v", id, h)
				}
			}
			clear(c.programs)
			c.Restart(3)
			c.Restart(4)
			c.wantHealed(0)
		})
	})
}

// A checkpoint that too few replicas have written is no fault: the replicas request another.
func TestSkippedCheckpointIsReplaced(t *testing.T) {
	runMixed(t, []program{{}, {}, {skips: true}, {skips: true}}, func(c *mixedCluster) {
		c.submit("add")
		_ = c.backup(2 * time.Second) // it only makes a checkpoint due
		c.latent.Store(true)          // all have snapshots from now on; a restart would itself request a checkpoint
		c.stayReady(2*time.Minute, c.IDs()...)
		if c.Replica(1).Status().Checkpoints.Stable == 0 {
			t.Error("no checkpoint is stable")
		}
	})
}

//make:test-long
func TestSlowCheckpointStaysReady(t *testing.T) {
	programs := []program{{write: 55 * time.Second}, {write: time.Minute}, {write: 90 * time.Second}, {write: time.Hour}}
	runMixed(t, programs, func(c *mixedCluster) {
		c.Kill(4)
		c.submit("add")
		_ = c.backup(time.Second) // it only makes a checkpoint due
		c.stayReady(2*time.Minute, 1, 2, 3)
		changed := make(chan error)
		go func() { changed <- c.reconfigure(manage.Change{Absent: []int{4}}, 5*time.Minute) }()
		c.stayReady(85*time.Second, 1, 2, 3)
		c.must(<-changed)
	})
}

// The rotation of the fourth replica's key is refused, because its epoch could not end.
func TestSplitWithALostDisk(t *testing.T) {
	runMixed(t, []program{{}, {}, {stamp: 1}, {}}, func(c *mixedCluster) {
		c.submit("stamp")
		c.LoseDisk(4)
		_ = c.backup(5 * time.Second) // it only makes a checkpoint due
		c.Restart(4)
		vtime.Elapse(30 * time.Second)
		if s := c.Replica(4).Status(); !strings.Contains(s.State, health.StatesDiffer) || c.submit("add") != "2 0" {
			t.Fatalf("r4 is %s", s.State)
		}
		c.repair()
		c.wantHealed(0)
	})
}

// A replica that finishes each checkpoint after a later one is stable is compared nevertheless.
func TestSlowReplicaIsCompared(t *testing.T) {
	often := primetest.WithConfig(func(c *config.Cluster, _ *config.Node) {
		c.Limits.CheckpointOrdinals, c.Limits.OrdinalWindow = 4, 4
	})
	runMixed(t, []program{{}, {}, {}, {stamp: 1, write: 10 * time.Second}}, func(c *mixedCluster) {
		c.submit("stamp")
		for i := 0; c.Replica(4).Err() == nil; i++ {
			if vtime.Elapse(200 * time.Millisecond); i == 300 {
				t.Fatalf("r4 still runs\n%s", c)
			}
			c.submit("add")
		}
		if err := c.Replica(4).Err(); !strings.Contains(err.Error(), "a quorum of replicas has") {
			t.Error(err)
		}
		c.Kill(4)
	}, often)
}

// A result that was computed before the dispute is withheld too, and given out once the dispute has ended.
func TestStoredResultIsWithheld(t *testing.T) {
	runMixed(t, []program{{}, {}, {encoding: 1}, {encoding: 1}}, func(c *mixedCluster) {
		first, err := c.Replica(1).Submit(c.limit(time.Minute), []byte("add"))
		c.must(err)
		c.updates++
		_ = c.backup(5 * time.Second) // it only makes a checkpoint due
		if r, err := c.Replica(1).Resume(c.limit(time.Second), first.Seq, []byte("add")); !errors.Is(err,
			prime.ErrResultLost) {
			t.Fatalf("during the dispute: %q, %v", r.Result, err)
		}
		if why := c.rejuvenationBlocker(); !strings.Contains(why, health.StatesDiffer) {
			t.Fatalf("rejuvenation: %q", why)
		}
		clear(c.programs)
		c.Restart(3)
		c.Restart(4)
		c.wantHealed(0)
		if r, err := c.Replica(1).Resume(c.limit(time.Second), first.Seq, []byte("add")); string(r.Result) != "1 0" {
			t.Fatalf("after the dispute: %q, %v", r.Result, err)
		}
	}, primetest.WithReplicasSubmit())
}

// A disputed replica without snapshots does not keep its peers writing checkpoints.
func TestDisputedReplicaRequestsFewCheckpoints(t *testing.T) {
	runMixed(t, []program{{}, {}, {encoding: 1}, {encoding: 1}}, func(c *mixedCluster) {
		c.submit("add")
		_ = c.backup(3 * time.Second) // it only makes a checkpoint due
		c.programs[2], c.programs[3] = program{}, program{skips: true}
		c.Restart(3)
		c.Restart(4)
		if vtime.Elapse(2 * time.Minute); c.Replica(1).Status().Checkpoints.Made > 8 {
			t.Errorf("%+v", c.Replica(1).Status().Checkpoints)
		}
		c.Kill(4)
	})
}

// Release 7 has stopped both pairs of a split, and has recorded the other pair's checkpoint as the right one.
func TestRepairWithVerdictsOfRelease7(t *testing.T) {
	runMixed(t, []program{{}, {stamp: 1}, {}, {stamp: 1}}, func(c *mixedCluster) {
		c.submit("stamp")
		_ = c.backup(3 * time.Second) // it only makes a checkpoint due
		var records [4]map[string]any
		for i := range records {
			c.Kill(i + 1)
			text, err := vfs.ReadFile(filepath.Join(c.Dir(i+1), recovery.RecordFile))
			c.must(errors.Join(err, json.Unmarshal(text, &records[i])))
		}
		for i, r := range records {
			old := fmt.Appendf(nil, `{"trust": "contradicted", "wrong": %d, "ordinal": %v, "own": %q, "others": %q}`,
				uint64(math.MaxUint64), r["disputed"], r["evidence_digest"], records[i^1]["evidence_digest"])
			c.must(vfs.WriteFile(filepath.Join(c.Dir(i+1), recovery.RecordFile), old, 0o600))
		}
		c.repair()
		c.wantHealed(0)
	})
}

func TestAgeOfStableCheckpointOutlastsRestart(t *testing.T) {
	runMixed(t, make([]program, 4), func(c *mixedCluster) {
		c.submit("add")
		c.Checkpoint()
		before := c.Replica(1).Status().Ages.Stable
		vtime.Elapse(time.Minute)
		c.Restart(1)
		c.WaitConverged()
		if after := c.Replica(1).Status().Ages.Stable; after < before-5 || after > before {
			t.Errorf("stable since %.1f, and after a restart since %.1f", before, after)
		}
	})
}

// TestSplitIsNoOverload checks that replicas which refuse updates because of a split do not advise to reduce the load.
func TestSplitIsNoOverload(t *testing.T) {
	runMixed(t, []program{{}, {}, {encoding: 1}, {encoding: 1}}, func(c *mixedCluster) {
		c.submit("add")
		_ = c.backup(5 * time.Second) // it only makes a checkpoint due
		for range 100 {
			_, err := c.conn.SubmitAsync(c.limit(time.Second), []byte("add"))
			if err != nil && !errors.Is(err, context.DeadlineExceeded) {
				c.t.Fatal(err)
			}
			vtime.Elapse(200 * time.Millisecond)
			for id := 1; id <= 4; id++ {
				if text := c.warning(id, health.Overloaded); text != "" || c.warning(id, health.StatesDiffer) == "" {
					c.t.Fatalf("r%d warns of an overload (%q), or not of the split", id, text)
				}
			}
		}
		for id := 1; id <= 4; id++ { // the states still differ
			c.Kill(id)
		}
	})
}
