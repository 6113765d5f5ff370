package segments

import (
	"bytes"
	"hash/crc32"
	"slices"
	"sync/atomic"

	"go.etcd.io/etcd/server/v3/storage/backend"
	"go.etcd.io/etcd/server/v3/storage/mvcc"
	"go.etcd.io/etcd/server/v3/storage/schema"
)

// Contents is what a Backend has at one moment. It never changes.
type Contents struct {
	Revisions *State
	buckets   [bucketIDs][]pair // all others, each in the order of its keys
}

// bucketIDs is above those of all buckets that etcd's store uses.
const bucketIDs = 23

type pair struct{ key, value []byte }

// Backend is etcd's backend.Backend. One goroutine at a time writes; any number read, without a lock. A transaction
// isolates nothing, and need not: mvcc shows no revision before it is whole.
type Backend struct {
	backend.Backend // nil: the store neither defragments nor asks for bbolt's file

	files     *Files
	revisions atomic.Pointer[State]
	buckets   atomic.Pointer[[bucketIDs][]pair]
	doomed    []mvcc.Revision // what a compaction has deleted since Settle
	indexing  bool
}

// NewBackend goes on from contents, which others may have gone on from, too.
func NewBackend(c Contents, files *Files) *Backend {
	b := &Backend{files: files}
	b.revisions.Store(c.Revisions.Branch())
	b.buckets.Store(&c.buckets)
	return b
}

// Contents takes hold of all that there is. Nobody may write meanwhile.
func (b *Backend) Contents() Contents { return Contents{b.revisions.Load(), *b.buckets.Load()} }

// Revisions is those that there are.
func (b *Backend) Revisions() *State { return b.revisions.Load() }

// Index calls open, which makes etcd's store and with it the index. That needs no values, and is given none.
func (b *Backend) Index(open func()) {
	b.indexing = true
	open()
	b.indexing = false
}

// Settle ends a request: what it has compacted goes, and what it has added may become a segment.
func (b *Backend) Settle() {
	s := b.revisions.Load()
	if len(b.doomed) > 0 {
		s, b.doomed = s.without(b.doomed, b.files), nil
		b.files.Sweep(s)
	}
	b.revisions.Store(s.Seal(b.files))
}

// Count is the number of keys in a bucket other than that of revisions.
func (b *Backend) Count(bucket backend.Bucket) int { return len(b.buckets.Load()[bucket.ID()]) }

// These implement backend.Backend.
func (b *Backend) ReadTx() backend.ReadTx           { return reader{b} }
func (b *Backend) ConcurrentReadTx() backend.ReadTx { return reader{b} }
func (b *Backend) BatchTx() backend.BatchTx         { return writer{reader{b}} }
func (b *Backend) Size() int64                      { return b.revisions.Load().Size() }
func (b *Backend) SizeInUse() int64                 { return b.Size() }
func (b *Backend) OpenReadTxN() int64               { return 0 }
func (b *Backend) ForceCommit()                     {}

// Hash implements backend.Backend.
func (b *Backend) Hash(ignores func(bucket, key []byte) bool) (uint32, error) {
	h := crc32.New(crc32.MakeTable(crc32.Castagnoli))
	for _, bucket := range schema.AllBuckets {
		h.Write(bucket.Name())
		_ = b.ReadTx().UnsafeForEach(bucket, func(key, value []byte) error {
			if !ignores(bucket.Name(), key) {
				h.Write(key)
				h.Write(value)
			}
			return nil
		})
	}
	return h.Sum32(), nil
}

// reader implements backend.ReadTx. What it returns of revisions are copies.
type reader struct{ b *Backend }

func (reader) RLock()   {}
func (reader) RUnlock() {}

func (r reader) UnsafeRange(bucket backend.Bucket, key, end []byte, limit int64) (keys, values [][]byte) {
	if bucket.ID() == schema.Key.ID() {
		return r.revisions(key, end, limit, !r.b.indexing)
	}
	pairs := r.b.buckets.Load()[bucket.ID()]
	first, found := search(pairs, key)
	if len(end) == 0 && found {
		return [][]byte{pairs[first].key}, [][]byte{pairs[first].value}
	}
	for _, p := range pairs[first:] {
		if bytes.Compare(p.key, end) >= 0 || limit > 0 && int64(len(keys)) == limit {
			break
		}
		keys, values = append(keys, p.key), append(values, p.value)
	}
	return keys, values
}

func (r reader) revisions(key, end []byte, limit int64, withValues bool) (keys, values [][]byte) {
	from := bound(key)
	to := mvcc.Revision{Main: from.Main, Sub: from.Sub + 1}
	if len(end) > 0 {
		to = bound(end)
	} else {
		limit = 1
	}
	for e := range r.b.revisions.Load().entries(from, withValues) {
		if compare(e.Revision, to) >= 0 {
			break
		}
		keys, values = append(keys, e.bucketKey()), append(values, e.bucketValue())
		if int64(len(keys)) == limit {
			break
		}
	}
	return keys, values
}

// bound reads a revision at which a range begins or ends. A compaction leaves out the separator, or all that follows.
func bound(key []byte) mvcc.Revision {
	whole := mvcc.NewRevBytes()
	copy(whole, key)
	whole[8] = '_'
	return mvcc.BytesToRev(whole)
}

func (r reader) UnsafeForEach(bucket backend.Bucket, visit func(key, value []byte) error) error {
	if bucket.ID() == schema.Key.ID() {
		for e := range r.b.revisions.Load().entries(mvcc.Revision{}, true) {
			if err := visit(e.bucketKey(), e.bucketValue()); err != nil {
				return err
			}
		}
	}
	for _, p := range r.b.buckets.Load()[bucket.ID()] {
		if err := visit(p.key, p.value); err != nil {
			return err
		}
	}
	return nil
}

func search(pairs []pair, key []byte) (int, bool) {
	return slices.BinarySearchFunc(pairs, key, func(p pair, key []byte) int { return bytes.Compare(p.key, key) })
}

// writer implements backend.BatchTx.
type writer struct{ reader }

func (writer) Lock()                             {}
func (writer) LockInsideApply()                  {}
func (writer) LockOutsideApply()                 {}
func (writer) Unlock()                           {}
func (writer) Commit()                           {}
func (writer) CommitAndStop()                    {}
func (writer) UnsafeCreateBucket(backend.Bucket) {}

func (w writer) UnsafeDeleteBucket(bucket backend.Bucket) {
	w.change(bucket, func([]pair) []pair { return nil })
}

// UnsafeRange gives no values for a range of revisions. Only a compaction asks for one, and it would read every value
// there is for a hash, while requests wait: see CompactionHash.
func (w writer) UnsafeRange(bucket backend.Bucket, key, end []byte, limit int64) (keys, values [][]byte) {
	if bucket.ID() == schema.Key.ID() && len(end) > 0 {
		return w.revisions(key, end, limit, false)
	}
	return w.reader.UnsafeRange(bucket, key, end, limit)
}

func (w writer) UnsafeSeqPut(bucket backend.Bucket, key, value []byte) {
	w.UnsafePut(bucket, key, value)
}

func (w writer) UnsafePut(bucket backend.Bucket, key, value []byte) {
	if bucket.ID() != schema.Key.ID() {
		w.change(bucket, func(pairs []pair) []pair {
			i, found := search(pairs, key)
			if found {
				pairs = slices.Delete(pairs, i, i+1)
			}
			return slices.Insert(pairs, i, pair{bytes.Clone(key), bytes.Clone(value)})
		})
		return
	}
	e, err := ParseEntry(key, value)
	if err != nil {
		panic(err)
	}
	next, err := w.b.revisions.Load().Append(e)
	if err != nil {
		panic(err)
	}
	w.b.revisions.Store(next)
}

func (w writer) UnsafeDelete(bucket backend.Bucket, key []byte) {
	if bucket.ID() == schema.Key.ID() {
		w.b.doomed = append(w.b.doomed, mvcc.BytesToRev(key))
		return
	}
	w.change(bucket, func(pairs []pair) []pair {
		return slices.DeleteFunc(pairs, func(p pair) bool { return bytes.Equal(p.key, key) })
	})
}

// change lets a bucket be what edit makes of a copy.
func (w writer) change(bucket backend.Bucket, edit func([]pair) []pair) {
	buckets := *w.b.buckets.Load()
	buckets[bucket.ID()] = edit(slices.Clone(buckets[bucket.ID()]))
	w.b.buckets.Store(&buckets)
}
