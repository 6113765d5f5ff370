package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"time"

	bolt "go.etcd.io/bbolt"

	"github.com/primebft/prime/app"
)

// The database has two keys. The table is one JSON value, which maxLocks keeps under 100 KiB; a larger state needs a
// key for each entry. Prime's position is not part of the state.
var bucket, tableKey, positionKey = []byte("locks"), []byte("table"), []byte("position")

// store implements app.Database. It has no state outside the database.
type store struct{ *bolt.DB }

func openStore(path string) (store, error) {
	db, err := bolt.Open(path, 0o600, &bolt.Options{Timeout: time.Second})
	return store{db}, err
}

// read returns a copy of a value, or nil if the database is new.
func (s store) read(key []byte) (value []byte, err error) {
	err = s.View(func(tx *bolt.Tx) error {
		if b := tx.Bucket(bucket); b != nil {
			value = bytes.Clone(b.Get(key))
		}
		return nil
	})
	return value, err
}

// update runs one transaction on the bucket.
func (s store) update(change func(*bolt.Bucket) error) error {
	return s.Update(func(tx *bolt.Tx) error {
		b, err := tx.CreateBucketIfNotExists(bucket)
		if err != nil {
			return err
		}
		return change(b)
	})
}

// load decodes the table.
func (s store) load() (*table, error) {
	state, err := s.read(tableKey)
	if err != nil {
		return nil, err
	}
	t := new(table)
	return t, json.Unmarshal(state, t)
}

// Position tells Prime where to resume after a restart.
func (s store) Position() ([]byte, error) { return s.read(positionKey) }

// Apply executes the updates, and then stores the table and the position in one transaction.
func (s store) Apply(batch []app.Record, position []byte) ([][]byte, error) {
	if len(batch) == 0 { // this call also precedes Clear, when there may be no table
		return nil, s.update(func(b *bolt.Bucket) error { return b.Put(positionKey, position) })
	}
	t, err := s.load()
	if err != nil {
		return nil, err
	}
	results := make([][]byte, len(batch))
	for i, r := range batch {
		if r.Update() {
			if results[i], err = json.Marshal(t.execute(r)); err != nil {
				return nil, err
			}
		}
	}
	state, err := json.Marshal(t) // sorts the names, so all replicas store the same bytes
	if err != nil {
		return nil, err
	}
	return results, s.update(func(b *bolt.Bucket) error {
		return errors.Join(b.Put(tableKey, state), b.Put(positionKey, position))
	})
}

// Query answers "get NAME" without ordering it. Prime makes the read linearizable.
func (s store) Query(payload []byte) ([]byte, bool) {
	q, ok := parse(payload)
	if !ok || q.verb != "get" {
		return nil, false
	}
	t, err := s.load()
	if err != nil {
		return nil, false
	}
	result, err := json.Marshal(t.get(q.name))
	return result, err == nil
}

// Snapshot copies the table.
func (s store) Snapshot() (app.Snapshot, error) {
	state, err := s.read(tableKey)
	return app.Bytes(state), err
}

// Clear stores an empty table.
func (s store) Clear() error {
	state, err := json.Marshal(table{Leases: map[string]lease{}})
	if err != nil {
		return err
	}
	return s.Restore(bytes.NewReader(state))
}

// Restore replaces the table with a snapshot.
func (s store) Restore(from io.Reader) error {
	state, err := io.ReadAll(from)
	if err != nil {
		return err
	}
	return s.update(func(b *bolt.Bucket) error { return b.Put(tableKey, state) })
}
