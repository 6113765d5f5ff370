package primetest_test

import (
	"bytes"
	"context"
	"io"
	"testing"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/follow"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/primetest"
)

type tapeDatabase struct {
	position, data []byte
	restores       int
}

func (d *tapeDatabase) Position() ([]byte, error)       { return d.position, nil }
func (d *tapeDatabase) Snapshot() (app.Snapshot, error) { return app.Bytes(bytes.Clone(d.data)), nil }
func (d *tapeDatabase) Clear() error                    { d.data = nil; return nil }

func (d *tapeDatabase) Restore(from io.Reader) (err error) {
	d.restores++
	d.data, err = io.ReadAll(from)
	return err
}

func (d *tapeDatabase) Apply(batch []app.Record, position []byte) ([][]byte, error) {
	d.position = bytes.Clone(position)
	return app.Func(func(r app.Record) []byte { d.data = append(d.data, r.Payload...); return nil }).Deliver(batch), nil
}

func newTape(int, string) (app.Application, error) { return app.Durable(new(tapeDatabase)), nil }

// A database is not restored if it lacks no update, or if the replicas still hold the updates that it lacks.
func TestCurrentDatabaseIsNotRestored(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	vtime.Test(t, testCurrentDatabaseIsNotRestored)
}

func testCurrentDatabaseIsNotRestored(t *testing.T) {
	databases := [5]tapeDatabase{}
	c := primetest.New(t, func(id int, _ string) (app.Application, error) { return app.Durable(&databases[id]), nil })
	if _, err := c.Client().Submit(t.Context(), []byte("one update")); err != nil {
		t.Fatal(err)
	}
	cfg := follow.Config{Cluster: c.Config(), Key: client.NewKey(), DataDir: t.TempDir()}
	run := func() {
		f, err := follow.Open(t.Context(), cfg, app.Durable(&databases[0]))
		if err != nil {
			t.Fatal(err)
		}
		f.Close()
	}
	run()
	c.Checkpoint() // as prime backup does
	if run(); databases[0].restores > 0 {
		t.Error("a follower that was down during a checkpoint has rebuilt its database")
	}
	if _, err := c.Client().Submit(t.Context(), []byte(", and another")); err != nil {
		t.Fatal(err)
	}
	c.Checkpoint()
	if run(); databases[0].restores > 0 || string(databases[0].data) != "one update, and another" {
		t.Errorf("a follower that missed an update has %q after %d restores", databases[0].data, databases[0].restores)
	}
	c.WaitConverged()
	c.Kill(4)
	c.Reconfigure(config.Edits{Settings: []string{"limits.sessions=20000"}})
	c.Restart(4)
	c.WaitConverged()
	if c.Kill(4); databases[4].restores > 0 {
		t.Error("a replica that was down during a change of a setting has rebuilt its database")
	}
}

// Data without a position stays until f+1 replicas have answered.
func TestFailedOpenKeepsExistingData(t *testing.T) {
	vtime.Test(t, testFailedOpenKeepsExistingData)
}

func testFailedOpenKeepsExistingData(t *testing.T) {
	c := primetest.New(t, newTape)
	cfg := follow.Config{Cluster: c.Config(), Key: client.NewKey(), DataDir: t.TempDir()}
	for _, id := range c.IDs() {
		c.Kill(id)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	db := &tapeDatabase{data: []byte("the only copy")}
	if _, err := follow.Open(ctx, cfg, app.Durable(db)); err == nil {
		t.Fatal("Open succeeded without a cluster")
	}
	if len(db.data) == 0 {
		t.Fatal("Open has failed, and the database is erased")
	}
}
