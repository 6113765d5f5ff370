package cluster

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/follow"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/sim/vtime"
)

// copied is a cluster of four replicas, with a copy of each directory after one update.
type copied struct {
	*plan
	copies map[*resident]string
	cfg    follow.Config
}

func newCopied(t *testing.T) *copied {
	often(t)
	p, cfg := planForReader(t, 1)
	p.residents(t)
	c := &copied{plan: p, copies: map[*resident]string{}, cfg: cfg}
	c.cfg.DataDir = t.TempDir()
	submitRounds(t, c.all[0], "kept", 1)
	wantExecuted(t, 1, c.all...)
	c.restart(t, func(r *resident) { c.copies[r] = r.copy(t) })
	submitRounds(t, c.all[0], "lost", 3)
	return c
}

// restart stops all replicas, calls a function for each, and starts them.
func (c *copied) restart(t *testing.T, between func(*resident)) {
	awaitIdle(t, c.all)
	for _, r := range c.all {
		closed(t, r)
	}
	for _, r := range c.all {
		between(r)
		r.open(t)
	}
	testcluster.WaitRunning(t, c.all...)
}

func (c *copied) rollBack(t *testing.T) {
	c.restart(t, func(r *resident) { r.restore(t, c.copies[r]) })
}

// run runs a follower until it has a number of updates, and checks whether it reports a rollback.
func (c *copied) run(t *testing.T, updates int, rollback bool) follow.Status {
	t.Helper()
	read := &ledger{}
	f := openFollower(t, c.cfg, read)
	status := f.Status()
	if read.has(t, updates); (status.Rollback != nil) != rollback {
		t.Fatalf("the follower reports the rollback %+v, want one: %t", status.Rollback, rollback)
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	return status
}

// TestFollowerReportsRestoredCopies starts a follower after all replicas have returned to copies, and have then ordered
// fewer updates than were lost, more, or enough for later checkpoints.
//
//make:test-long
//make:test-virtual lower_barrier
func TestFollowerReportsRestoredCopies(t *testing.T) {
	for name, since := range map[string]int{"lower barrier": 0, "another digest": 4, "after a checkpoint": 20} {
		vtime.Run(t, name, func(t *testing.T) {
			c := newCopied(t)
			before := c.run(t, 4, false)
			c.rollBack(t)
			submitRounds(t, c.all[0], "new", since)
			if lost := c.run(t, 1+since, true).Rollback; lost.Ordinal < before.Applied || lost.Epoch != 1 {
				t.Errorf("the follower was at ordinal %d, and reports %+v", before.Applied, lost)
			}
			c.run(t, 1+since, false)
		})
	}
}

// TestRunningFollowerStopsAtARollback also checks that a held rollback is reported until it is acknowledged.
func TestRunningFollowerStopsAtARollback(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		c := newCopied(t)
		c.cfg.HoldRollback = true
		f := openFollower(t, c.cfg, &ledger{})
		c.rollBack(t)
		wantEnd(t, f, follow.ErrGivenUp)
		if err := f.Close(); err != nil {
			t.Fatal(err)
		}
		submitRounds(t, c.all[0], "new", 20)
		c.run(t, 21, true)
		c.run(t, 21, true)
		f = openFollower(t, c.cfg, &ledger{})
		if f.AcknowledgeRollback(); f.Close() != nil {
			t.Fatal("cannot close the follower")
		}
		c.run(t, 21, false)
	})
}

// TestFollowerReportsNoFalseRollback restarts a follower after events that discard nothing.
func TestFollowerReportsNoFalseRollback(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		often(t)
		p, cfg := planForReader(t, 1)
		p.residents(t)
		c := &copied{plan: p, cfg: cfg}
		c.cfg.DataDir = t.TempDir()
		lose(t, c.all[3])
		submitRounds(t, c.all[0], "first", 10)
		c.run(t, 10, false)
		lose(t, c.all[2])
		c.all[3].open(t) // far behind, and needed for a quorum
		c.run(t, 10, false)
		c.all[2].open(t)
		c.restart(t, func(*resident) {})
		c.run(t, 10, false)
		p.reconfigure(t, config.Edits{Settings: []string{"limits.sessions=20000"}})
		c.run(t, 10, false)
		c.run(t, 10, false) // with the configuration of epoch 1, and a position in epoch 2

		file := filepath.Join(c.cfg.DataDir, "follower", "position")
		data, err := os.ReadFile(file)
		data[len(data)/2] ^= 1
		if err = errors.Join(err, os.WriteFile(file, data, 0o600)); err != nil {
			t.Fatal(err)
		}
		c.run(t, 10, false)
		if err := os.Remove(file); err != nil { // as in a directory of 1.9.0
			t.Fatal(err)
		}
		c.run(t, 10, false)
		other := newTaped(t)
		other.cfg.DataDir = c.cfg.DataDir
		if lost := openFollower(t, other.cfg, &tape{}).Status().Rollback; lost != nil {
			t.Errorf("the position in another cluster is reported: %+v", lost)
		}
	})
}
