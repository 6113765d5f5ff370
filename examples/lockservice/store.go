package main

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	bolt "go.etcd.io/bbolt"

	"github.com/primebft/prime/app"
)

// The bucket data holds the state. The bucket meta holds Prime's position, which is not part of it.
var data, meta, positionKey = []byte("data"), []byte("meta"), []byte("position")

// The keys of data are "counters", "lock/NAME" for each lease, and the index "expiry/TIME/NAME", which sorts by time.
const countersKey, lockPrefix, expiryPrefix = "counters", "lock/", "expiry/"

func expiryKey(at time.Time, name string) []byte {
	return fmt.Appendf(nil, "%s%019d/%s", expiryPrefix, at.UnixNano(), name)
}

// table is the state within one transaction. Its exported fields are stored under countersKey.
type table struct {
	Now       time.Time // the agreed time of the last update
	LastToken uint64    // shared by all locks, so tokens keep rising after a lease is removed
	Locks     int       // stored leases, including expired ones
	bucket    *bolt.Bucket
	err       error // database faults, which abort the transaction
}

func openTable(tx *bolt.Tx) *table {
	t := &table{bucket: tx.Bucket(data)}
	t.read(countersKey, t)
	return t
}

func (t *table) check(err error) { t.err = errors.Join(t.err, err) }

// read decodes a value, and reports whether the key exists.
func (t *table) read(key string, into any) bool {
	value := t.bucket.Get([]byte(key))
	if value != nil {
		t.check(json.Unmarshal(value, into))
	}
	return value != nil
}

// put stores a lease and its index entry, in place of any earlier lease.
func (t *table) put(name string, l lease) {
	t.remove(name)
	t.check(t.bucket.Put([]byte(lockPrefix+name), encode(l)))
	t.check(t.bucket.Put(expiryKey(l.Expires, name), []byte(name)))
	t.Locks++
}

func (t *table) remove(name string) {
	if l := new(lease); t.read(lockPrefix+name, l) {
		t.check(t.bucket.Delete([]byte(lockPrefix + name)))
		t.check(t.bucket.Delete(expiryKey(l.Expires, name)))
		t.Locks--
	}
}

// sweep removes the leases that expired first. It is bounded, so that no update takes long.
func (t *table) sweep() {
	for range maxSweep {
		key, name := t.bucket.Cursor().Seek([]byte(expiryPrefix))
		if key == nil || bytes.Compare(key, expiryKey(t.Now, string(name))) > 0 {
			return
		}
		t.remove(string(name))
	}
}

// store implements app.Database. It has no state outside the database.
type store struct{ *bolt.DB }

// openStore opens the file. The large mapping takes no memory, and lets the file grow while a snapshot is open.
func openStore(path string) (store, error) {
	// A stored free list would grow with every commit during a snapshot.
	options := bolt.Options{Timeout: time.Second, InitialMmapSize: 16 << 30, NoFreelistSync: true}
	db, err := bolt.Open(path, 0o600, &options)
	return store{db}, err
}

// Position tells Prime where to resume after a restart.
func (s store) Position() (position []byte, err error) {
	err = s.View(func(tx *bolt.Tx) error {
		if b := tx.Bucket(meta); b != nil {
			position = bytes.Clone(b.Get(positionKey))
		}
		return nil
	})
	return position, err
}

// Apply executes the updates and stores the position, in one transaction.
func (s store) Apply(batch []app.Record, position []byte) ([][]byte, error) {
	results := make([][]byte, len(batch))
	return results, s.Update(func(tx *bolt.Tx) error {
		b, err := tx.CreateBucketIfNotExists(meta)
		if err != nil {
			return err
		}
		if err := b.Put(positionKey, position); err != nil || len(batch) == 0 { // an empty batch precedes Clear
			return err
		}
		t := openTable(tx)
		for i, r := range batch {
			if r.Update() {
				results[i] = encode(t.execute(r))
			}
		}
		return errors.Join(t.err, t.bucket.Put([]byte(countersKey), encode(t)))
	})
}

// Empty reports whether the file has no bucket except for the position.
func (s store) Empty() (empty bool, err error) {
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
func (s store) Clear() error {
	return s.Update(func(tx *bolt.Tx) error {
		_ = tx.DeleteBucket(data) // fails in a new database; after any other failure, CreateBucket fails too
		_, err := tx.CreateBucket(data)
		return err
	})
}

// Snapshot starts a read-only transaction, which later writes do not change.
func (s store) Snapshot() (app.Snapshot, error) {
	tx, err := s.Begin(false)
	return snapshot{tx}, err
}

type snapshot struct{ tx *bolt.Tx }

func (s snapshot) Release() { _ = s.tx.Rollback() }

// WriteTo writes the line "KEY VALUE" for each key, in order. Keys have no spaces, and values have no newlines.
func (s snapshot) WriteTo(to io.Writer) (total int64, err error) {
	err = s.tx.Bucket(data).ForEach(func(key, value []byte) error {
		n, err := fmt.Fprintf(to, "%s %s\n", key, value)
		total += int64(n)
		return err
	})
	return total, err
}

// Restore reads a snapshot, in transactions of at most about 16 MiB.
func (s store) Restore(from io.Reader) (err error) {
	lines := bufio.NewScanner(from) // accepts lines of 64 KiB, which maxNote must respect
	for more := lines.Scan(); more && err == nil; {
		err = s.Update(func(tx *bolt.Tx) (err error) {
			for n := 0; n < 512 && more && err == nil; n++ {
				key, value, _ := bytes.Cut(bytes.Clone(lines.Bytes()), []byte(" "))
				err = tx.Bucket(data).Put(key, value)
				more = lines.Scan()
			}
			return err
		})
	}
	return errors.Join(err, lines.Err())
}
