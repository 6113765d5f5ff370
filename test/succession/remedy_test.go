package succession

import (
	"bytes"
	"errors"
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

const remedy = "Too few witnesses"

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

// force submits a forced change from the state of r1, and starts its new machines.
func (c cluster) force(change manage.Change) {
	c.t.Helper()
	change.Survivors, change.From, change.Valid = true, 1, 30*time.Second
	manager, d := c.sign(change)
	before := c.Config()
	_, err := manager.Submit(c.t.Context(), changeFile)
	c.must(err)
	// An interrupted command is repeated with the previous cluster.toml.
	c.must(vfs.WriteFile(filepath.Join(manager.Dir, config.ClusterFile), before.Encode(), 0o644))
	r, err := manager.Submit(c.t.Context(), changeFile)
	if c.must(err); strings.Contains(strings.Join(r.Left, "\n"), "prime change submit") {
		c.t.Errorf("an absent replica needs an operator: %q", r.Left)
	}
	for _, spare := range change.Replace {
		c.startSpare(spare.ID, d)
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
		c.force(manage.Change{Absent: []int{3, 4}})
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
		c.force(manage.Change{Absent: []int{4}, Edits: config.Edits{Replace: spares}})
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
