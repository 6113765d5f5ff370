package cluster

import (
	"bytes"
	"compress/gzip"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/primebft/prime/app"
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

// ledgerDatabase is a ledger as an app.Database.
type ledgerDatabase struct {
	ledger
	position []byte
}

func (d *ledgerDatabase) Position() ([]byte, error) { return d.position, nil }
func (d *ledgerDatabase) Clear() error              { return d.Restore(strings.NewReader("{}")) }
func (d *ledgerDatabase) Empty() (bool, error)      { return len(d.entries) == 0, nil }

func (d *ledgerDatabase) Apply(batch []app.Record, position []byte) ([][]byte, error) {
	d.position = bytes.Clone(position)
	return d.Deliver(batch), nil
}

// follow runs a follower on a database until it is current, or has failed.
func (c *copied) follow(t *testing.T, db *ledgerDatabase) error {
	f, err := follow.Open(within(t), c.cfg, app.Durable(db))
	if err != nil {
		return err
	}
	return f.Close()
}

// wantSaved checks that the data directory has exactly one saved copy, with a number of updates.
func (c *copied) wantSaved(t *testing.T, updates int) {
	t.Helper()
	files, _ := filepath.Glob(filepath.Join(c.cfg.DataDir, "database-*.gz"))
	if len(files) != 1 {
		t.Fatalf("the saved copies are %q, want one", files)
	}
	packed, err := os.ReadFile(files[0])
	if err != nil {
		t.Fatal(err)
	}
	var saved ledger
	content, err := gzip.NewReader(bytes.NewReader(packed))
	if err != nil || saved.Restore(content) != nil || len(saved.entries) != updates {
		t.Errorf("the saved copy has %v, want %d updates: %v", saved.entries, updates, err)
	}
}

// TestFollowerSavesRolledBackDatabase starts a follower whose database has the only copy of three updates, after a
// checkpoint of the restored cluster has passed its position.
//
//make:test-long
//make:test-virtual after_a_refusal
func TestFollowerSavesRolledBackDatabase(t *testing.T) {
	for name, before := range map[string]func(*testing.T, *copied, *ledgerDatabase){
		"first start": func(*testing.T, *copied, *ledgerDatabase) {},
		"after a refusal": func(t *testing.T, c *copied, db *ledgerDatabase) {
			if submitRounds(t, c.all[0], "early", 1); c.follow(t, db) == nil {
				t.Fatal("the follower has resumed a database of another history")
			}
		},
		"with an old position file": func(t *testing.T, c *copied, _ *ledgerDatabase) {
			c.cfg.DataDir = t.TempDir()
			c.run(t, 1, false)
		},
		"without a position file":  func(t *testing.T, c *copied, _ *ledgerDatabase) { c.cfg.DataDir = t.TempDir() },
		"without a data directory": func(_ *testing.T, c *copied, _ *ledgerDatabase) { c.cfg.DataDir = "" },
	} {
		vtime.Run(t, name, func(t *testing.T) {
			c, db := newCopied(t), &ledgerDatabase{}
			if err := c.follow(t, db); err != nil {
				t.Fatal(err)
			}
			c.rollBack(t)
			before(t, c, db)
			submitRounds(t, c.all[0], "new", 20)
			err := c.follow(t, db)
			if c.cfg.DataDir == "" {
				if db.has(t, 4); err == nil || !strings.Contains(err.Error(), "DataDir") {
					t.Errorf("got %v, want the advice to set DataDir", err)
				}
				return
			}
			if err != nil || len(db.entries) < 21 {
				t.Fatalf("the database has %d updates: %v", len(db.entries), err)
			}
			c.wantSaved(t, 4)
			submitRounds(t, c.all[0], "later", 20)
			if err := c.follow(t, db); err != nil {
				t.Fatal(err)
			}
			c.wantSaved(t, 4)
		})
	}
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
