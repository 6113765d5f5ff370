package succession

import (
	"errors"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/primetest"
)

// These obstacles need another cluster than those of TestChangeIsTriedBeforeTheVote.

// The last checkpoint of an application without snapshots has all records of the epoch.
func TestHistoryIsTriedBeforeTheVote(t *testing.T) {
	withoutSnapshots := func(a *fragile) (app.Application, error) { return struct{ app.Application }{a}, nil }
	runTrialAs(t, withoutSnapshots, func(c *trialCluster) {
		c.wantOrdering()
		c.sign(anySetting)
		c.setQuota("/checkpoints/")
		c.wantRefusal("r2", "raise the quota")
		c.disk.SetHook(nil)
		c.must(c.submit())
		c.waitSecondEpoch()
		c.LoseDisk(2) // so that it replays the history
		c.Restart(2)
		c.WaitConverged()
		c.wantOrdering()
	})
}

// A program such as prime-etcd has requirements of its own, which its next version may lack.
func TestProgramIsTriedBeforeTheVote(t *testing.T) {
	var upgraded atomic.Bool
	check := prime.WithConfigCheck(func(cfg prime.Config) error {
		if cfg.Cluster.Epoch > 1 && !upgraded.Load() {
			return errors.New("too many sessions for this program")
		}
		return nil
	})
	runTrial(t, func(c *trialCluster) {
		c.wantOrdering()
		c.sign(anySetting)
		c.wantRefusal("r2 could not run epoch 2: too many sessions")
		upgraded.Store(true)
		c.must(c.submit())
		c.waitSecondEpoch()
	}, primetest.WithReplicaOptions(check))
}

func TestDescriptorsAreCheckedBeforeTheVote(t *testing.T) {
	var files syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = syscall.Setrlimit(syscall.RLIMIT_NOFILE, &files) }()
	runTrial(t, func(c *trialCluster) {
		c.wantOrdering()
		edits := settings("k=1")
		for id := 5; id <= 6; id++ {
			edits.Add = append(edits.Add, c.newSpare(id))
		}
		c.sign(edits)
		c.must(syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Cur: 190, Max: files.Max}))
		c.wantRefusal("r2", "the limit of 190 open files is too low for 6 replicas")
		c.must(syscall.Setrlimit(syscall.RLIMIT_NOFILE, &files))
		c.must(c.submit())
		c.wantOrdering()
	})
}

// damage overwrites a file at some replicas, and returns the function that restores it.
func (c *trialCluster) damage(name string, ids ...int) (restore func()) {
	saved := map[string][]byte{}
	for _, id := range ids {
		path := filepath.Join(c.Dir(id), name)
		content, err := vfs.ReadFile(path)
		c.must(err)
		saved[path] = content
		c.must(fsutil.Replace(path, []byte("damaged")))
	}
	return func() {
		for path, content := range saved {
			c.must(fsutil.Replace(path, content))
		}
	}
}

func TestOperatorKeysAreCheckedBeforeTheVote(t *testing.T) {
	runTrial(t, func(c *trialCluster) {
		c.wantOrdering()
		c.sign(anySetting)
		restore := c.damage(reconfig.OperatorsFile, 2)
		if err := c.submit(); err == nil || !strings.Contains(err.Error(), "r2: it has no operator keys") {
			c.t.Fatalf("with damaged operator keys: %v", err)
		}
		c.wantOrdering()
		restore()
		c.must(c.submit())
		c.waitSecondEpoch()
	})
}

// A trial uses the keys and settings that the process has loaded, so the next epoch must not need their files.
func TestNextEpochNeedsNoUntriedFile(t *testing.T) {
	for _, name := range []string{config.KeyFile, config.NodeFile, config.ClusterFile} {
		t.Run(name, func(t *testing.T) {
			runTrial(t, func(c *trialCluster) {
				c.wantOrdering()
				c.sign(anySetting)
				c.damage(name, 1, 2, 3)
				c.must(c.submit())
				c.waitSecondEpoch()
			})
		})
	}
}

// Rules 1 cannot carry the sessions into a table of another size. The same setting succeeds with newer rules.
func TestSessionsAreCarriedOver(t *testing.T) {
	// An epoch of rules 1 ends at its next scheduled checkpoint.
	soon := primetest.WithConfig(func(c *config.Cluster, _ *config.Node) { c.Limits.CheckpointOrdinals = 64 })
	runTrial(t, func(c *trialCluster) {
		c.wantOrdering()
		manager, key := c.Operator()
		_, err := manager.Reconfigure(c.t.Context(), settingChange(anySetting.Settings[0]), key)
		if err == nil || !strings.Contains(err.Error(), "change to rules 2 as well") {
			c.t.Fatalf("under rules 1: %v", err)
		}
		c.wantOrdering()
		c.sign(settings(append(anySetting.Settings, "rules=2")...))
		c.must(c.submit())
		c.waitSecondEpoch()
	}, append(withRules(1, config.StorageDurable), soon)...)
}

// A Byzantine r6 collects the votes for a refused change that removes it. The remaining replicas need r1 or r2, which
// have no space, so updates pause until one of them has.
func TestRefusedChangeSubmittedByAReplica(t *testing.T) {
	runTrial(t, func(c *trialCluster) {
		c.wantOrdering()
		d, running := c.sign(config.Edits{Settings: []string{"k=0"}, Remove: []int{5, 6}}), c.Config()
		c.setQuota("/r1/checkpoints/", "/r2/checkpoints/")
		c.wantRefusal("r1 did not vote", "r2 did not vote")
		var votes []reconfig.Vote
		for id := 3; id <= 6; id++ {
			v, err := c.vote(id, d)
			c.must(err)
			votes = append(votes, v)
		}
		decision, err := reconfig.NewDecision(running, d, votes)
		c.must(err)
		conn := c.dial(6)
		defer conn.Close()
		_, err = conn.Decide(c.t.Context(), decision.Payload())
		c.must(err)
		c.waitWarning(1, "checkpoint-space", "")
		c.setQuota("/r2/checkpoints/")
		c.wantOrdering()
		c.Kill(5)
		c.Kill(6)
	}, primetest.WithSize(1, 1))
}
