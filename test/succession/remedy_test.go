package succession

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/manage"
	"github.com/primebft/prime/primetest"
)

const remedy = "copy epochs/2.json"

// remedyLog counts the log lines that contain the remedy.
type remedyLog struct{ atomic.Int32 }

func (l *remedyLog) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte(remedy)) {
		l.Add(1)
	}
	return len(line), nil
}

func (l *remedyLog) option() primetest.Option {
	return primetest.WithReplicaOptions(prime.WithLogger(slog.New(slog.NewTextHandler(l, nil))))
}

// wantStuck restarts a replica, and checks that it stays in epoch 1 and logs the remedy once.
func (c cluster) wantStuck(id int, log *remedyLog) {
	c.t.Helper()
	c.Restart(id)
	vtime.Elapse(30 * time.Second)
	if c.wantFirstEpoch(id); log.Load() != 1 {
		c.t.Fatalf("the remedy was logged %d times, want once", log.Load())
	}
}

// copyFiles stops a replica, gives it files of r1, and starts it.
func (c cluster) copyFiles(id int, names ...string) {
	c.t.Helper()
	c.Kill(id)
	for _, name := range names {
		text, err := vfs.ReadFile(filepath.Join(c.Dir(1), name))
		c.must(err)
		to := filepath.Join(c.Dir(id), name)
		c.must(vfs.MkdirAll(filepath.Dir(to), 0o755))
		c.must(vfs.WriteFile(to, text, 0o644))
	}
	c.Restart(id)
}

// force submits a forced change, and checks whether a warning and the remaining steps name the remedy.
func (c cluster) force(change manage.Change, wantRemedy bool) {
	c.t.Helper()
	change.Survivors, change.From, change.Valid = true, 1, 30*time.Second
	manager, d := c.sign(change)
	warned := false
	manager.Progress = func(p manage.Progress) {
		warned = warned || p.Step == manage.StepWarning && strings.Contains(p.Text, remedy)
	}
	before := c.Config()
	_, err := manager.Submit(c.t.Context(), changeFile)
	c.must(err)
	// An interrupted command is repeated with the previous cluster.toml.
	c.must(vfs.WriteFile(filepath.Join(manager.Dir, config.ClusterFile), before.Encode(), 0o644))
	r, err := manager.Submit(c.t.Context(), changeFile)
	c.must(err)
	left := strings.Join(r.Left, "\n")
	listed, retired := strings.Contains(left, remedy), strings.Contains(left, "move their data directories")
	if warned != wantRemedy || listed != wantRemedy || retired != wantRemedy {
		c.t.Errorf("warned %v, want %v; remaining steps: %q", warned, wantRemedy, r.Left)
	}
	for _, spare := range change.Replace {
		c.startSpare(spare.ID, d)
	}
}

// A single survivor cannot convince the absent r2. The remedy works although the change has expired and the new epoch
// has no quorum, and also if r2 must discard updates. Then r3 has two witnesses, and follows by itself.
func TestRemedyAfterSingleSurvivor(t *testing.T) {
	for _, ahead := range []int{0, 3} {
		t.Run(fmt.Sprint(ahead, " updates ahead"), func(t *testing.T) {
			var log remedyLog
			run(t, func(t *testing.T, c cluster) {
				conn := c.Client()
				kept := c.add(conn, 5)
				c.Checkpoint()
				vtime.Elapse(5 * time.Second) // a crash can lose the most recent ordinal
				c.Kill(1)
				if c.add(conn, ahead); ahead > 0 {
					c.Checkpoint()
				}
				for id := 2; id <= 4; id++ {
					c.Kill(id)
				}
				c.Restart(1)
				vtime.Elapse(5 * time.Second)
				c.force(manage.Change{Absent: []int{2, 3}, Edits: config.Edits{Replace: []config.Replica{c.newSpare(4)}}}, true)
				c.wantStuck(2, &log)
				c.copyFiles(2, "epochs/2.json")
				c.wantCount(c.Client(), kept)
				c.waitCount(2, kept+1)
				if ahead == 0 {
					c.Restart(3)
					vtime.Elapse(10 * time.Second)
					c.wantCount(c.Client(), kept+1)
					c.waitCount(3, kept+2)
				}
			}, log.option())
		})
	}
}

// With f+1 survivors, an absent replica needs no operator.
func TestAbsentReplicaFollowsSurvivors(t *testing.T) {
	var log remedyLog
	run(t, func(t *testing.T, c cluster) {
		kept := c.add(c.Client(), 5)
		c.WaitConverged()
		c.Kill(3)
		c.Kill(4)
		c.force(manage.Change{Absent: []int{3, 4}}, false)
		c.Restart(3)
		if c.wantCount(c.Client(), kept); log.Load() != 0 {
			t.Error("a replica has asked for an operator")
		}
	}, log.option())
}

// r4 is ahead of the survivors and misses their change. It finds that change only in the middle of a chain, because r2
// has rotated its key since. It must still save the discarded updates, and restart.
func TestRollbackInsideChain(t *testing.T) {
	run(t, func(t *testing.T, c cluster) {
		conn := c.Client()
		kept := c.add(conn, 5)
		c.Checkpoint()
		vtime.Elapse(5 * time.Second) // a crash can lose the most recent ordinal
		c.Kill(1)
		c.Kill(2)
		c.add(conn, 3)
		c.WaitConverged()
		vtime.Elapse(5 * time.Second)
		for id := 3; id <= 6; id++ {
			c.Kill(id)
		}
		c.Restart(1)
		c.Restart(2)
		vtime.Elapse(5 * time.Second)
		spares := []config.Replica{c.newSpare(3), c.newSpare(5), c.newSpare(6)}
		c.force(manage.Change{Absent: []int{4}, Edits: config.Edits{Replace: spares}}, false)
		c.wantCount(c.Client(), kept)
		vtime.Elapse(10 * time.Second)
		c.LoseDisk(2)
		c.Restart(2)
		c.Wait("the key rotation", func() bool { return c.Replica(2).Status().Epoch == 3 })

		c.Restart(4)
		vtime.Elapse(30 * time.Second)
		saved, _ := vfs.ReadFile(filepath.Join(c.Dir(4), "given-up.json"))
		if err := c.Replica(4).Err(); !errors.Is(err, prime.ErrGivenUp) || bytes.Count(saved, []byte("\n")) != 3 {
			t.Fatalf("r4 has the error %v, want ErrGivenUp and 3 saved updates:\n%s", err, saved)
		}
		c.Kill(4)
		c.Restart(4)
		vtime.Elapse(10 * time.Second)
		c.wantCount(c.Client(), kept+1)
		c.waitCount(4, kept+2)
	}, primetest.WithSize(1, 1))
}
