package store

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"runtime/debug"
	"slices"
	"time"

	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"
	"go.etcd.io/etcd/server/v3/lease/leasepb"
	"go.etcd.io/etcd/server/v3/storage/backend"
	"go.etcd.io/etcd/server/v3/storage/mvcc"
	"go.etcd.io/etcd/server/v3/storage/schema"
	"google.golang.org/protobuf/proto"

	"github.com/primebft/prime/cmd/prime-etcd/internal/codec"
	"github.com/primebft/prime/cmd/prime-etcd/internal/segments"
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/vfs"
)

// storageVersion is what an exported file says of itself. etcd 3.6 and 3.7 both take it.
const storageVersion = "3.6.0"

// Export writes the store as etcd's own database, into a file that is empty or not there. A snapshot of etcd is that
// file and its SHA-256.
func (s *Store) Export(path string) error {
	s.mu.Lock()
	v := s.View()
	frozen := segments.NewBackend(v.backend.Contents(), s.files)
	m, err := v.metadata()
	s.mu.Unlock()
	if err != nil {
		return err
	}
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{NoSync: true, NoGrowSync: true, OpenFile: vfs.OpenOS})
	if err != nil {
		return err
	}
	frozen.BatchTx().UnsafePut(schema.Meta, schema.MetaStorageVersionName, []byte(storageVersion))
	for _, bucket := range schema.AllBuckets {
		each := func(visit func(key, value []byte) error) error { return frozen.ReadTx().UnsafeForEach(bucket, visit) }
		if bucket.ID() == schema.Lease.ID() {
			each = m.eachLease
		}
		if err := fill(db, bucket.Name(), each); err != nil {
			return errors.Join(fmt.Errorf("%s cannot be written: %w", path, err), db.Close())
		}
	}
	return db.Close()
}

// eachLease visits the keys and values of etcd's bucket of leases.
func (m *metadata) eachLease(visit func(key, value []byte) error) error {
	for _, g := range m.leases {
		value, err := proto.Marshal(&leasepb.Lease{ID: g.id, TTL: g.ttl})
		if err == nil {
			err = visit(binary.BigEndian.AppendUint64(nil, uint64(g.id)), value)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// fill makes a bucket, in transactions of some megabytes. etcd's own backend would panic at a full disk, in a goroutine
// of its own.
func fill(db *bbolt.DB, name []byte, each func(visit func(key, value []byte) error) error) error {
	var pending [][2][]byte
	size := 0
	commit := func(tx *bbolt.Tx) error {
		bucket, err := tx.CreateBucketIfNotExists(name)
		for i := 0; i < len(pending) && err == nil; i++ {
			bucket.FillPercent = 0.9 // keys come in their order
			err = bucket.Put(pending[i][0], pending[i][1])
		}
		pending, size = nil, 0
		return err
	}
	err := each(func(key, value []byte) error {
		pending = append(pending, [2][]byte{key, value})
		if size += 100 + len(value); size < 16<<20 {
			return nil
		}
		return db.Update(commit)
	})
	if err != nil {
		return err
	}
	return db.Update(commit)
}

// asError, deferred, makes an error of a panic: etcd and bbolt panic at damaged files.
func asError(err *error, what string) {
	if p := recover(); p != nil {
		*err = fmt.Errorf("%s: %v", what, p)
	}
}

// Imported is what an import has brought.
type Imported struct {
	Revision int64 `json:"revision"`
	Keys     int64 `json:"keys"` // that exist at that revision
	Leases   int64 `json:"leases"`
	Users    int64 `json:"users"`
	Raised   int64 `json:"raised,omitempty"` // the revision of the store, if it is not the file's

	Repairs string `json:"repairs,omitempty"` // a line for each kind of inconsistency in the file
}

// ReadSnapshot makes the requests that import a snapshot of etcd, or the database of a stopped member. It passes each
// to execute, with the number of revisions read so far and in total. Loads have about size bytes.
//
// The file may lack revisions that clients have seen. Unless raise is nil, the last request therefore also raises the
// revision to the result of raise, and marks it compacted.
func ReadSnapshot(path string, id uint64, size int, raise func(revision int64) (int64, error),
	execute func(r Request, done, total int64) error) (result Imported, err error) {
	i := importer{id: int64(id), size: size, raise: raise, execute: execute, keys: map[string]keyHistory{}}
	fileSize, err := i.checkSum(path)
	if err != nil {
		return result, err
	}
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer asError(&err, path+" is damaged, or not an etcd database")
	db, err := openDatabase(path)
	if err != nil {
		return result, err
	}
	defer db.Close()
	err = db.View(func(tx *bbolt.Tx) error {
		if tx.Size() > fileSize {
			return errTruncated(path)
		}
		result, err = i.run(tx)
		return err
	})
	return result, err
}

// CheckHeader refuses a file that cannot be imported. It reads only the first pages.
func CheckHeader(path string) error {
	if isEmptyMember(path) {
		return nil
	}
	db, err := openDatabase(path)
	if err != nil {
		return err
	}
	return db.Close()
}

func openDatabase(path string) (_ *bbolt.DB, err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer asError(&err, path+" is damaged, or not an etcd database")
	if info, err := os.Stat(path); err == nil && info.Size() == 0 { // also a pipe or a device
		return nil, errTruncated(path)
	}
	db, err := bbolt.Open(path, 0, &bbolt.Options{ReadOnly: true, Timeout: time.Second})
	switch {
	case errors.Is(err, bolterrors.ErrTimeout):
		return nil, fmt.Errorf("%s is in use; stop the etcd member first", path)
	case errors.Is(err, fs.ErrPermission):
		return nil, fmt.Errorf("%w; make this user the owner of the file", err)
	case err != nil:
		return nil, fmt.Errorf("%w (%w)", errTruncated(path), err)
	}
	return db, nil
}

// checkSum checks the SHA-256 at the end of a snapshot. A member's own database has none: it ends with a whole page.
func (i *importer) checkSum(path string) (size int64, err error) {
	file, err := fsutil.Open(path)
	if err != nil {
		return 0, err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return 0, err
	}
	if size = info.Size(); size%512 == sha256.Size {
		h := sha256.New()
		if _, err := io.CopyN(h, file, size-sha256.Size); err != nil {
			return 0, err
		}
		sum, err := io.ReadAll(io.LimitReader(file, sha256.Size))
		if err != nil || bytes.Equal(sum, h.Sum(nil)) {
			return size, err
		}
		if !isMemberDatabase(path) { // etcd may have run on a copied snapshot
			return 0, fmt.Errorf("%s does not match its checksum: copy or save it again, or import the directory that "+
				"etcdutl snapshot restore --skip-hash-check makes of it", path)
		}
	}
	if size%512 != 0 {
		i.add("ignored bytes after the database that are not its checksum", "offset %d", size-size%512)
	}
	return size, nil
}

func errTruncated(path string) error {
	return fmt.Errorf("%s is truncated, or not an etcd database; use a file from etcdctl snapshot save, or "+
		"member/snap/db of a stopped member", path)
}

type importer struct {
	id          int64
	size        int
	raise       func(revision int64) (int64, error)
	execute     func(r Request, done, total int64) error
	done, total int64
	keys        map[string]keyHistory
	repairs
}

func (i *importer) request(kind byte) codec.Writer {
	w := codec.Writer{kind}
	w.Int(i.id)
	return w
}

// EmptyLoad returns a step of an import that adds nothing.
func EmptyLoad(id uint64) Request { return Request((&importer{id: int64(id)}).request(loadKind)) }

func (i *importer) send(w codec.Writer) error { return i.execute(Request(w), i.done, i.total) }

func (i *importer) run(tx *bbolt.Tx) (result Imported, err error) {
	first, _ := tx.Cursor().First()
	if first != nil && !slices.ContainsFunc(schema.AllBuckets, func(b backend.Bucket) bool {
		return tx.Bucket(b.Name()) != nil
	}) {
		return result, errors.New("the file is not an etcd 3 database")
	}
	m, err := i.readMetadata(tx)
	if err != nil {
		return result, err
	}
	revisions, granted := tx.Bucket(schema.Key.Name()), i.repairMetadata(&m)
	if result.Revision, err = i.survey(revisions, &m); err != nil {
		return result, err
	}
	if err := i.send(i.request(beginKind)); err != nil {
		return result, err
	}
	if result.Keys, err = i.loads(revisions, granted); err != nil {
		return result, err
	}
	result.Leases, result.Users, result.Repairs = int64(len(m.leases)), int64(len(m.users)), i.repairs.String()
	if i.raise != nil {
		result.Raised, err = i.raise(result.Revision)
		if err != nil {
			return result, err
		}
		m.compacted = result.Raised
	}
	end := i.request(endKind)
	if m.encode(&end); len(end) > wholeBytes {
		return result, fmt.Errorf("its %d leases, with users and roles, take more than 8 MiB; in etcd, revoke some or "+
			"let them expire, and save another snapshot", len(m.leases))
	}
	return result, i.send(end)
}

// loads sends the revisions that a client will be able to read, and returns the number of keys.
func (i *importer) loads(revisions *bbolt.Bucket, granted map[int64]bool) (keys int64, err error) {
	const longestSkip = 1 << 16 // entries between two loads; the store gives a silent import up
	load, skipped := i.request(loadKind), 0
	flush := func() error {
		full := load
		load = i.request(loadKind)
		return i.send(full)
	}
	err = new(repairs).eachEntry(revisions, func(e segments.Entry) error { // survey has reported its repairs
		i.done++
		h := i.keys[string(e.Key)]
		current := e.Revision == h.last.Revision && !e.Tombstone
		if len(e.Key) == 0 || h.from.GreaterThan(e.Revision) || i.raise != nil && !current {
			skipped++
			if skipped%longestSkip == 0 {
				return flush()
			}
			return nil
		}
		if current {
			keys++
		}
		if current && !granted[e.Lease] {
			i.add("detached keys from missing leases; as in etcd, they never expire", "%.100q, lease %x", e.Key, e.Lease)
			e.Lease = 0
		}
		if len(e.Key)+len(e.Value) > MaxRequestBytes {
			return errEntrySize(e)
		}
		if len(load)+e.Size()+32 > i.size {
			if err := flush(); err != nil {
				return err
			}
		}
		e.Encode(&load)
		return nil
	})
	if err != nil {
		return 0, err
	}
	return keys, flush()
}

// readMetadata reads it from a database of etcd, by etcd's own schema. Any bucket may be missing.
func (i *importer) readMetadata(tx *bbolt.Tx) (metadata, error) {
	b := segments.NewBackend(segments.Contents{Revisions: &segments.State{}}, nil)
	for _, bucket := range []backend.Bucket{schema.Meta, schema.Auth, schema.AuthUsers, schema.AuthRoles, schema.Alarm} {
		if found := tx.Bucket(bucket.Name()); found != nil {
			_ = found.ForEach(func(key, value []byte) error { // the visitor has no error
				if bucket.ID() == schema.AuthUsers.ID() {
					value = withValidRoles(value)
				}
				b.BatchTx().UnsafePut(bucket, key, value)
				return nil
			})
		}
	}
	m, err := readMetadata(b)
	if finished, _ := mvcc.UnsafeReadFinishedCompact(b.ReadTx()); finished < m.compacted {
		i.add("completed compactions", "revision %d", m.compacted)
	}
	if leases := tx.Bucket(schema.Lease.Name()); leases != nil && err == nil {
		err = leases.ForEach(func(_, value []byte) error {
			var l leasepb.Lease
			err := decoding.Unmarshal(value, &l)
			if l.RemainingTTL > 0 && l.RemainingTTL < l.TTL {
				i.add("gave checkpointed leases their whole time again", "%x", l.ID)
			}
			m.leases = append(m.leases, grant{id: l.ID, ttl: l.TTL})
			return err
		})
	}
	return m, err
}
