package segments

import (
	"hash/crc32"
	"iter"

	"go.etcd.io/etcd/server/v3/storage/mvcc"
	"go.etcd.io/etcd/server/v3/storage/schema"
)

// CompactionHash is the hash that etcd makes while it compacts at a revision, from the states before and after. It has
// all revisions since the previous compaction, and of older ones those that stay. It reads their values.
func CompactionHash(before, after *State, previous, revision int64) uint32 {
	h := crc32.New(crc32.MakeTable(crc32.Castagnoli))
	h.Write(schema.Key.Name())
	next, stop := iter.Pull(after.entries(mvcc.Revision{}, false))
	defer stop()
	stays, some := next()
	noneStays := !some || stays.Main > revision // etcd then takes them all
	for e := range before.entries(mvcc.Revision{}, true) {
		if e.Main > revision {
			break
		}
		kept := some && stays.Revision == e.Revision
		if kept {
			stays, some = next()
		}
		if e.Main > previous || (kept || noneStays) && !(e.Tombstone && e.Main == previous) {
			h.Write(e.bucketKey())
			h.Write(e.bucketValue())
		}
	}
	return h.Sum32()
}
