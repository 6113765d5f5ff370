package store

import (
	"slices"
	"sync"

	"go.etcd.io/etcd/server/v3/storage/mvcc"
)

// rememberedHashes is of how many compactions etcd knows the hash: that which their revision had before them.
const rememberedHashes = 10

// hashes are those of the newest compactions, at a front. They are no part of the state. One goroutine makes them, so
// that no request waits while all values are read.
type hashes struct {
	mu      sync.Mutex
	newest  []compactionHash
	working bool
}

type compactionHash struct {
	revision int64
	begun    bool
	get      func() mvcc.KeyValueHash // holds on to a state until it is called
}

// rememberHash is called when the store is compacted at a revision. previous is the revision of the compaction before.
func (v *View) rememberHash(previous, revision int64) {
	before := v.backend.Revisions()
	v.hashes.add(v.store, compactionHash{revision: revision, get: sync.OnceValue(func() mvcc.KeyValueHash {
		return mvcc.KeyValueHash{Hash: before.Hash(previous, revision, true), CompactRevision: previous, Revision: revision}
	})})
}

func (h *hashes) add(s *Store, c compactionHash) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.newest = append(h.newest, c); len(h.newest) > rememberedHashes {
		h.newest = slices.Delete(h.newest, 0, 1)
	}
	if !h.working {
		h.working = true
		go func() {
			for get := h.next(); get != nil; get = h.next() {
				_ = s.Guard(func() { get() }) // it reports the damage
			}
		}()
	}
}

// next makes a hash that has not been begun; nil if there is none.
func (h *hashes) next() func() mvcc.KeyValueHash {
	h.mu.Lock()
	defer h.mu.Unlock()
	i := slices.IndexFunc(h.newest, func(c compactionHash) bool { return !c.begun })
	if h.working = i >= 0; !h.working {
		return nil
	}
	h.newest[i].begun = true
	return h.newest[i].get
}

// of gives the hash of a compaction; nil if it is not among the newest.
func (h *hashes) of(revision int64) func() mvcc.KeyValueHash {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, c := range h.newest {
		if c.revision == revision {
			return c.get
		}
	}
	return nil
}
