package apptest_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/primebft/prime/app"
)

// database is a store that replaces a file after each batch.
type database struct {
	*store
	position []byte
	path     string
	defect   string
}

type file struct {
	State    *store
	Position []byte
}

func newDatabase(defect string) factory {
	return func(_ int, dir string) (app.Application, error) {
		f, path := file{State: newStore()}, filepath.Join(dir, "state.json")
		text, err := os.ReadFile(path)
		if err == nil {
			err = json.Unmarshal(text, &f)
		} else if errors.Is(err, fs.ErrNotExist) {
			err = nil
		}
		return app.Durable(&database{f.State, f.Position, path, defect}), err
	}
}

func (d *database) Position() ([]byte, error) { return d.position, nil }

func (d *database) Apply(batch []app.Record, position []byte) ([][]byte, error) {
	if d.defect == "skips empty batches" && len(batch) == 0 {
		return nil, nil
	}
	results, previous := d.Deliver(batch), d.position
	switch d.position = bytes.Clone(position); d.defect {
	case "stores the previous position":
		return results, d.save(file{d.store, previous})
	case "does not store a counter":
		return results, d.save(file{&store{Data: d.Data}, position})
	case "stores only in Close":
		return results, nil
	}
	return results, d.save(file{d.store, position})
}

func (d *database) save(f file) error {
	text, err := json.Marshal(f)
	if err == nil {
		_ = os.Remove(d.path) // some file systems flush a file that is truncated
		err = os.WriteFile(d.path, text, 0o600)
	}
	return err
}

func (d *database) Snapshot() (app.Snapshot, error) {
	if d.defect == "writes the position to snapshots" {
		text, err := json.Marshal(file{d.store, d.position})
		return app.Bytes(text), err
	}
	return d.store.Snapshot()
}

func (d *database) Clear() error {
	d.store = newStore()
	return nil
}

func (d *database) Close() error {
	if d.defect == "stores only in Close" {
		return d.save(file{d.store, d.position})
	}
	return nil
}
