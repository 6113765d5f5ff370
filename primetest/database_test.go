package primetest_test

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/primetest"
)

// database is a counter that stores its total and position in a file.
type database struct {
	*counter
	position []byte
	updates  int // applied in this run
}

func openDatabase(id int, dir string) (app.Snapshotter, error) {
	db := &database{counter: &counter{id: id, dir: dir}}
	stored, err := os.ReadFile(filepath.Join(dir, "db"))
	if errors.Is(err, fs.ErrNotExist) {
		return app.Durable(db), nil
	}
	total, position, _ := bytes.Cut(stored, []byte(" "))
	db.position = position
	return app.Durable(db), errors.Join(err, db.Restore(bytes.NewReader(total)))
}

func (db *database) Position() ([]byte, error) { return db.position, nil }

func (db *database) Clear() error {
	db.total.Store(0)
	return nil
}

func (db *database) Apply(batch []app.Record, position []byte) ([][]byte, error) {
	for _, r := range batch {
		if r.Update() {
			db.updates++
		}
	}
	results := db.Deliver(batch)
	db.position = bytes.Clone(position)
	return results, os.WriteFile(filepath.Join(db.dir, "db"), fmt.Appendf(nil, "%d %s", db.total.Load(), position), 0o600)
}

// TestDatabase checks that a database is closed, and resumes from its own files after a restart.
func TestDatabase(t *testing.T) { vtime.Test(t, testDatabase) }

func testDatabase(t *testing.T) {
	long(t)
	c := primetest.New(t, openDatabase, primetest.WithSize(0, 0))
	conn := c.Client()
	add(t, conn, 3)
	c.WaitConverged()
	first := app.DatabaseOf(c.App(1)).(*database)
	c.Restart(1)
	add(t, conn, 4)
	c.WaitConverged()
	c.Kill(1)
	second := app.DatabaseOf(c.App(1)).(*database)
	if first.closes.Load() != 1 || second.total.Load() != 7 || second.updates != 1 {
		t.Errorf("closed %d times; after the restart, %d updates gave the total %d; want 1, 1 and 7",
			first.closes.Load(), second.updates, second.total.Load())
	}
}
