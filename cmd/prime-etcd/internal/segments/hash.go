package segments

import (
	"hash/crc32"
	"math"
	"slices"

	"go.etcd.io/etcd/server/v3/storage/mvcc"
	"go.etcd.io/etcd/server/v3/storage/schema"
)

// Hash is etcd's hash of the revisions up to one, in a store that was last compacted at compacted. It covers all
// entries after that compaction, and the older ones that a compaction at the revision would keep. It reads their
// values. The result does not depend on how far the removal of compacted entries has come.
//
// compacting selects the hash that etcd computes while it compacts at the revision, instead of that for HashKV.
func (s *State) Hash(compacted, revision int64, compacting bool) uint32 {
	obsolete, kept := s.obsolete(revision)
	for e := range s.entries(mvcc.Revision{Main: revision}, false) {
		if compacting || e.Main > revision {
			break
		}
		if e.Tombstone {
			kept--
		}
	}
	if kept <= 0 { // etcd then hashes all that it stores
		obsolete, _ = s.obsolete(compacted)
	}
	h := crc32.New(crc32.MakeTable(crc32.Castagnoli))
	h.Write(schema.Key.Name())
	var encoded []byte
	for e := range s.entries(mvcc.Revision{}, true) {
		if e.Main > revision {
			break
		}
		gone := len(obsolete) > 0 && obsolete[0] == e.Revision
		if gone {
			obsolete = obsolete[1:]
		}
		if e.Main > compacted || !gone && !(e.Tombstone && e.Main == compacted) {
			encoded = e.appendBucketValue(e.appendBucketKey(encoded[:0]))
			h.Write(encoded)
		}
	}
	return h.Sum32()
}

// obsolete returns the entries that a compaction at a revision removes, oldest first, and how many of those up to the
// revision it keeps.
func (s *State) obsolete(revision int64) (entries []mvcc.Revision, kept int) {
	c := NewCompaction(revision)
	c.scan(s, mvcc.Revision{}, math.MaxInt)
	slices.Reverse(c.obsolete)
	return c.obsolete, c.seen.count - len(c.tombstones)
}
