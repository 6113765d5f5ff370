package segments

import (
	"crypto/sha256"
	"encoding/binary"
	"sort"
	"sync/atomic"

	"go.etcd.io/etcd/server/v3/storage/mvcc"

	"github.com/primebft/prime/app"
)

// Layout of a segment, numbers little-endian. The header has the number of entries (u32), the bytes of all keys (u32)
// and the SHA-256 of everything after the keys. A row for each entry has main revision (u64), sub revision (u32),
// tombstone (u32), create revision, version, lease (u64 each), and where its key and its value end (u32 each). Keys
// and values follow, then zeros up to a whole page.
const (
	headerBytes = 8 + sha256.Size
	rowBytes    = 48
	// segmentBytes is the most of a segment with more than one entry.
	segmentBytes = 4 * app.PageBytes
)

var little = binary.LittleEndian

// name is the SHA-256 of a segment's header, rows and keys.
type name [sha256.Size]byte

// segment is entries in the order of their revisions. Its data may be a mapped file, so whoever uses that, or an entry
// of it, has to keep the segment alive.
type segment struct {
	name  name
	data  []byte
	pages []app.Page
	sums  atomic.Pointer[[]uint32] // of the entries; nil until the values are known to be those that the header names
	path  string                   // of its file
	byKey KeyIndex                 // for watches

	inHeap error // why data is no mapping; nil if it is one
}

// build lays entries out.
func build(entries []Entry) *segment {
	size, keyBytes := headerBytes, 0
	for i := range entries {
		size, keyBytes = size+entries[i].Size(), keyBytes+len(entries[i].Key)
	}
	s := newSegment((size + app.PageBytes - 1) / app.PageBytes)
	data := s.data
	little.PutUint32(data, uint32(len(entries)))
	little.PutUint32(data[4:], uint32(keyBytes))
	key := headerBytes + rowBytes*len(entries)
	values := key + keyBytes
	value := values
	for i := range entries {
		e, row := &entries[i], data[headerBytes+rowBytes*i:]
		key += copy(data[key:], e.Key)
		value += copy(data[value:], e.Value)
		little.PutUint64(row, uint64(e.Main))
		little.PutUint32(row[8:], uint32(e.Sub))
		if e.Tombstone {
			row[12] = 1
		}
		little.PutUint64(row[16:], uint64(e.Create))
		little.PutUint64(row[24:], uint64(e.Version))
		little.PutUint64(row[32:], uint64(e.Lease))
		little.PutUint32(row[40:], uint32(key))
		little.PutUint32(row[44:], uint32(value))
	}
	sum := sha256.Sum256(data[values:])
	copy(data[8:], sum[:])
	s.name = sha256.Sum256(data[:values])
	return s
}

// named reports whether header, rows and keys of any bytes are those of the segment's name.
func (s *segment) named() bool {
	return len(s.data) >= headerBytes && s.values() <= len(s.data) && sha256.Sum256(s.data[:s.values()]) == s.name
}

func (s *segment) count() int  { return int(little.Uint32(s.data)) }
func (s *segment) keys() int   { return headerBytes + rowBytes*s.count() }
func (s *segment) values() int { return s.keys() + int(little.Uint32(s.data[4:])) }

// check is a Damage if the values are not those that were written.
func (s *segment) check() error {
	if s.sums.Load() != nil {
		return nil
	}
	if sha256.Sum256(s.data[s.values():]) != [sha256.Size]byte(s.data[8:]) {
		return damaged(s.path)
	}
	s.trust()
	return nil
}

func (s *segment) revision(i int) mvcc.Revision {
	row := s.data[headerBytes+rowBytes*i:]
	return mvcc.Revision{Main: int64(little.Uint64(row)), Sub: int64(little.Uint32(row[8:]))}
}

// search is the first entry that is not before a revision.
func (s *segment) search(from mvcc.Revision) int {
	return sort.Search(s.count(), func(i int) bool { return compare(s.revision(i), from) >= 0 })
}

// entry is the i-th. Its value must not be read: see checkedEntry.
func (s *segment) entry(i int) Entry {
	at := headerBytes + rowBytes*i
	row, key, value := s.data[at:], uint32(s.keys()), uint32(s.values())
	if i > 0 {
		key, value = little.Uint32(s.data[at-8:]), little.Uint32(s.data[at-4:])
	}
	return Entry{
		Revision: s.revision(i), Tombstone: row[12] != 0,
		Key: s.data[key:little.Uint32(row[40:])], Value: s.data[value:little.Uint32(row[44:])],
		Create: int64(little.Uint64(row[16:])), Version: int64(little.Uint64(row[24:])),
		Lease: int64(little.Uint64(row[32:])),
	}
}

// placed is a segment in a state.
type placed struct {
	*segment
	slot       int    // its first page among those of the snapshot
	dead       []byte // a bit for each entry that was compacted; nil if none was
	live, lost int    // bytes of the others, and of those
}

func (p *placed) isDead(i int) bool { return p.dead != nil && p.dead[i/8]>>(i%8)&1 != 0 }

// measure sets live and lost.
func (p *placed) measure() {
	p.live, p.lost = 0, 0
	for i := range p.count() {
		if e := p.entry(i); p.isDead(i) {
			p.lost += e.Size()
		} else {
			p.live += e.Size()
		}
	}
}
