package segments

import (
	"bytes"
	"cmp"
	"hash/crc32"
	"sync/atomic"

	"go.etcd.io/etcd/server/v3/storage/backend"
	"go.etcd.io/etcd/server/v3/storage/mvcc"
	"go.etcd.io/etcd/server/v3/storage/schema"
	"k8s.io/utils/third_party/forked/golang/btree"
)

// Contents is what a Backend has at one moment. It never changes.
type Contents struct {
	Revisions *State
	buckets   buckets
}

// buckets are all but that of revisions. A tree never changes once it is here; nil is an empty one.
type buckets [bucketIDs]*btree.BTree[pair]

var emptyBucket = btree.New(degree, func(a, b pair) bool { return bytes.Compare(a.key, b.key) < 0 })

func (b *buckets) get(bucket backend.Bucket) *btree.BTree[pair] {
	return cmp.Or(b[bucket.ID()], emptyBucket)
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
	buckets   atomic.Pointer[buckets]
	census    *census // Index counts the entries that the backend began with
	indexing  bool
}

// NewBackend goes on from contents, which others may have gone on from, too.
func NewBackend(c Contents, files *Files) *Backend {
	b := &Backend{files: files, census: newCensus(&State{})}
	b.revisions.Store(c.Revisions.Branch())
	b.buckets.Store(&c.buckets)
	return b
}

// Contents takes hold of all that there is. Nobody may write meanwhile.
func (b *Backend) Contents() Contents { return Contents{b.revisions.Load(), *b.buckets.Load()} }

// Revisions is those that there are.
func (b *Backend) Revisions() *State { return b.revisions.Load() }

// Index calls open, which makes etcd's mvcc store on the backend that it is given, and with it the index. That needs no
// values, and is given none.
func (b *Backend) Index(open func(backend.Backend)) {
	b.census, b.indexing = newCensus(b.Revisions()), true
	open(forIndex{b})
	b.indexing = false
}

// forIndex is the backend of etcd's mvcc store. That store compacts in a goroutine of its own, at a different time on
// each replica, so it may trim its index and nothing else: it finds no entries to delete, and cannot write metadata.
type forIndex struct{ *Backend }

func (b forIndex) BatchTx() backend.BatchTx { return indexWriter{writer{reader{b.Backend}}} }

type indexWriter struct{ writer }

func (w indexWriter) UnsafeRange(bucket backend.Bucket, key, end []byte, limit int64) (keys, values [][]byte) {
	if bucket.ID() == schema.Key.ID() && len(end) > 0 {
		return nil, nil
	}
	return w.writer.UnsafeRange(bucket, key, end, limit)
}

func (w indexWriter) UnsafePut(bucket backend.Bucket, key, value []byte) {
	if bucket.ID() != schema.Meta.ID() {
		w.writer.UnsafePut(bucket, key, value)
	}
}

// Settle ends a request: what it has added may become a segment.
func (b *Backend) Settle() { b.revisions.Store(b.revisions.Load().Seal(b.files)) }

// Count is the number of keys in a bucket other than that of revisions.
func (b *Backend) Count(bucket backend.Bucket) int { return b.buckets.Load().get(bucket).Len() }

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
	pairs := r.b.buckets.Load().get(bucket)
	if len(end) == 0 {
		if p, found := pairs.Get(pair{key: key}); found {
			return [][]byte{p.key}, [][]byte{p.value}
		}
		return nil, nil
	}
	pairs.AscendRange(pair{key: key}, pair{key: end}, func(p pair) bool {
		keys, values = append(keys, p.key), append(values, p.value)
		return int64(len(keys)) != limit
	})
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

// bound reads a revision at which a range begins or ends. The separator, or all that follows, may be left out.
func bound(key []byte) mvcc.Revision {
	whole := mvcc.NewRevBytes()
	copy(whole, key)
	whole[8] = '_'
	return mvcc.BytesToRev(whole)
}

func (r reader) UnsafeForEach(bucket backend.Bucket, visit func(key, value []byte) error) (err error) {
	if bucket.ID() == schema.Key.ID() {
		for e := range r.b.revisions.Load().entries(mvcc.Revision{}, true) {
			if err := visit(e.bucketKey(), e.bucketValue()); err != nil {
				return err
			}
		}
	}
	r.b.buckets.Load().get(bucket).Ascend(func(p pair) bool {
		err = visit(p.key, p.value)
		return err == nil
	})
	return err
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
	w.change(bucket, func(pairs *btree.BTree[pair]) { pairs.Clear(false) })
}

func (w writer) UnsafeSeqPut(bucket backend.Bucket, key, value []byte) {
	w.UnsafePut(bucket, key, value)
}

func (w writer) UnsafePut(bucket backend.Bucket, key, value []byte) {
	if bucket.ID() != schema.Key.ID() {
		w.change(bucket, func(pairs *btree.BTree[pair]) {
			pairs.ReplaceOrInsert(pair{bytes.Clone(key), bytes.Clone(value)})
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
	w.b.census.add(&e)
}

// UnsafeDelete is not for revisions: see Compaction.
func (w writer) UnsafeDelete(bucket backend.Bucket, key []byte) {
	w.change(bucket, func(pairs *btree.BTree[pair]) { pairs.Delete(pair{key: key}) })
}

// change edits a copy-on-write clone of a bucket, and publishes it.
func (w writer) change(bucket backend.Bucket, edit func(*btree.BTree[pair])) {
	next := *w.b.buckets.Load()
	shared := *next.get(bucket) // Clone writes to its receiver, which other backends may be cloning, too
	next[bucket.ID()] = shared.Clone()
	edit(next[bucket.ID()])
	w.b.buckets.Store(&next)
}
