package segments

import (
	"runtime"
	"sync"
	"sync/atomic"

	"go.etcd.io/etcd/server/v3/storage/mvcc"
	"k8s.io/utils/third_party/forked/golang/btree"
)

// degree is the branching factor of B-trees.
const degree = 16

// deletion is a tombstone.
type deletion struct {
	key      string
	revision mvcc.Revision
}

// census has what the work of a request depends on, and etcd's index does not report. It is a function of the entries,
// so it is the same at all replicas, also after a restore.
type census struct {
	entries atomic.Int64

	mu      sync.RWMutex
	deleted *btree.BTree[deletion] // the keys whose last entry is a tombstone
}

func newCensus(s *State) *census {
	c := &census{deleted: btree.New(degree, func(a, b deletion) bool { return a.key < b.key })}
	for e := range s.entries(mvcc.Revision{}, false) {
		c.add(&e)
	}
	return c
}

func (c *census) add(e *Entry) {
	c.entries.Add(1)
	// Only the writer changes the tree, so it may read without the lock.
	if !e.Tombstone && (e.Version != 1 || c.deleted.Len() == 0) {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if d := (deletion{string(e.Key), e.Revision}); e.Tombstone {
		c.deleted.ReplaceOrInsert(d)
	} else {
		c.deleted.Delete(d)
	}
}

func (c *census) remove(entries int, tombstones []deletion) {
	c.entries.Add(-int64(entries))
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, d := range tombstones {
		if last, found := c.deleted.Delete(d); found && last.revision != d.revision { // created and deleted again
			c.deleted.ReplaceOrInsert(last)
		}
	}
}

// Entries is the number of stored revisions of all keys, including tombstones.
func (b *Backend) Entries() int64 { return b.census.entries.Load() }

// Deleted counts the deleted keys that a compaction has not yet removed, from key up to end. An empty end means no end.
func (b *Backend) Deleted(key, end []byte) (n int64) {
	c := b.census
	c.mu.RLock()
	defer c.mu.RUnlock()
	count := func(deletion) bool { n++; return true }
	if from := (deletion{key: string(key)}); len(end) == 0 {
		c.deleted.AscendGreaterOrEqual(from, count)
	} else {
		c.deleted.AscendRange(from, deletion{key: string(end)}, count)
	}
	return n
}

// After is an upper bound of the number of entries after a revision.
func (s *State) After(revision int64) int64 {
	defer runtime.KeepAlive(s)
	from := mvcc.Revision{Main: revision + 1}
	n := 0
	for i, p := range s.sealed[s.locate(from):] {
		if n += p.count(); i == 0 {
			n -= p.search(from)
		}
	}
	for i := len(s.tail) - 1; i >= 0 && s.tail[i].Main > revision; i-- {
		n++
	}
	return int64(n)
}
