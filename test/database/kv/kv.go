// Package kv is a replicated key-value store in bbolt. The payload "key+text" appends text to the value of a key, and
// returns the new length. The payload "key" returns the value.
package kv

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"time"

	bolt "go.etcd.io/bbolt"

	"github.com/primebft/prime/app"
)

// The bucket data holds the state. The bucket meta holds the position, which is not part of snapshots.
var data, meta, positionKey = []byte("data"), []byte("meta"), []byte("position")

// Store implements app.Database.
type Store struct{ *bolt.DB }

// Open opens the file. The large mapping takes no memory, and lets the file grow while a snapshot is open.
func Open(path string) (Store, error) {
	// A stored free list would grow with every commit during a snapshot.
	options := bolt.Options{Timeout: time.Second, InitialMmapSize: 16 << 30, NoFreelistSync: true}
	db, err := bolt.Open(path, 0o600, &options)
	return Store{db}, err
}

// Position returns a copy of the stored position.
func (s Store) Position() (position []byte, err error) {
	err = s.View(func(tx *bolt.Tx) error {
		if b := tx.Bucket(meta); b != nil {
			position = bytes.Clone(b.Get(positionKey))
		}
		return nil
	})
	return position, err
}

// Apply executes the updates and stores the position, in one transaction.
func (s Store) Apply(batch []app.Record, position []byte) ([][]byte, error) {
	results := make([][]byte, len(batch))
	return results, s.Update(func(tx *bolt.Tx) (err error) {
		for i, r := range batch {
			if r.Update() {
				if results[i], err = execute(tx.Bucket(data), r.Payload); err != nil {
					return err
				}
			}
		}
		b, err := tx.CreateBucketIfNotExists(meta)
		if err != nil {
			return err
		}
		return b.Put(positionKey, position)
	})
}

// execute returns an error only if the database fails. Input that bbolt would reject gets a result instead.
func execute(b *bolt.Bucket, payload []byte) ([]byte, error) {
	key, text, write := bytes.Cut(payload, []byte("+"))
	value := bytes.Clone(b.Get(key)) // bbolt's bytes are valid only during the transaction
	if !write {
		return value, nil
	}
	if value = append(value, text...); len(key) == 0 || len(key) > 256 || len(value) > 1<<20 {
		return []byte("invalid"), nil
	}
	return fmt.Append(nil, len(value)), b.Put(key, value)
}

// Query answers reads without ordering them.
func (s Store) Query(payload []byte) (value []byte, ok bool) {
	if bytes.Contains(payload, []byte("+")) {
		return nil, false
	}
	err := s.View(func(tx *bolt.Tx) (err error) {
		value, err = execute(tx.Bucket(data), payload)
		return err
	})
	return value, err == nil
}

// Empty reports whether the file has no bucket except for the position.
func (s Store) Empty() (empty bool, err error) {
	empty = true
	err = s.View(func(tx *bolt.Tx) error {
		return tx.ForEach(func(name []byte, _ *bolt.Bucket) error {
			empty = empty && bytes.Equal(name, meta)
			return nil
		})
	})
	return empty, err
}

// Clear creates the initial state.
func (s Store) Clear() error {
	return s.Update(func(tx *bolt.Tx) error {
		if tx.Bucket(data) != nil {
			if err := tx.DeleteBucket(data); err != nil {
				return err
			}
		}
		_, err := tx.CreateBucket(data)
		return err
	})
}

// Snapshot starts a read-only transaction.
func (s Store) Snapshot() (app.Snapshot, error) {
	tx, err := s.Begin(false)
	return snapshot{tx}, err
}

type snapshot struct{ tx *bolt.Tx }

func (s snapshot) Release() { _ = s.tx.Rollback() }

// WriteTo writes the pairs in key order: two lengths, the key and the value.
func (s snapshot) WriteTo(to io.Writer) (total int64, err error) {
	var b []byte
	err = s.tx.Bucket(data).ForEach(func(key, value []byte) error {
		b = binary.BigEndian.AppendUint32(b[:0], uint32(len(key)))
		b = binary.BigEndian.AppendUint32(b, uint32(len(value)))
		b = append(append(b, key...), value...)
		n, err := to.Write(b)
		total += int64(n)
		return err
	})
	return total, err
}

// Restore reads the pairs, in transactions of about 16 MiB.
func (s Store) Restore(from io.Reader) (err error) {
	for done := false; !done && err == nil; {
		err = s.Update(func(tx *bolt.Tx) error {
			for size := 0; size < 16<<20; {
				var lengths [2]uint32
				if err := binary.Read(from, binary.BigEndian, &lengths); err == io.EOF {
					done = true
					return nil
				} else if err != nil {
					return err
				}
				pair := make([]byte, lengths[0]+lengths[1])
				if _, err := io.ReadFull(from, pair); err != nil {
					return err
				}
				if err := tx.Bucket(data).Put(pair[:lengths[0]], pair[lengths[0]:]); err != nil {
					return err
				}
				size += len(pair) + 64
			}
			return nil
		})
	}
	return err
}
