package segments

import (
	"bytes"
	"iter"
	"runtime"
	"slices"
	"sort"
	"sync"
	"sync/atomic"

	"go.etcd.io/etcd/server/v3/storage/mvcc"
)

// Filter selects the changes that a watch reports.
type Filter struct {
	// Key and End are a range as etcd's store takes it: a nil End selects Key alone, and an empty one has no bound.
	Key, End            []byte
	NoPuts, NoDeletions bool
}

// Matches reports whether the filter selects a change.
func (f *Filter) Matches(key []byte, deletion bool) bool {
	return !f.Drops(deletion) && bytes.Compare(key, f.Key) >= 0 && !f.endsBefore(key)
}

// Drops reports whether the filter excludes all deletions, or all puts.
func (f *Filter) Drops(deletion bool) bool { return deletion && f.NoDeletions || !deletion && f.NoPuts }

func (f *Filter) endsBefore(key []byte) bool {
	if f.End == nil {
		return bytes.Compare(key, f.Key) > 0
	}
	return len(f.End) > 0 && bytes.Compare(key, f.End) >= 0
}

// KeyIndex finds the changes that a filter selects in a fixed list. It is built only after the list has been scanned
// often enough to pay for the sorting. It is safe for concurrent use, and is no part of the replicated state.
type KeyIndex struct {
	scans  atomic.Int64
	build  sync.Once
	sorted [2][]uint32 // positions of puts and of deletions, by key
}

// scansBeforeIndex is about the cost of sorting a list, in scans.
const scansBeforeIndex = 16

// Change returns the key of the change at a position of a list, and whether it is a deletion.
type Change func(position int) (key []byte, deletion bool)

// Select yields, in order, the positions in [from, to) of the changes that f selects. The list has count changes.
func (x *KeyIndex) Select(f *Filter, from, to, count int, change Change) iter.Seq[int] {
	return func(yield func(int) bool) {
		if to-from > scansBeforeIndex && x.scans.Add(1) > scansBeforeIndex {
			if found := x.search(f, count, change); len(found[0])+len(found[1]) < (to-from)/4 {
				positions := slices.Concat(found[0], found[1])
				slices.Sort(positions)
				for _, i := range positions {
					if int(i) >= from && int(i) < to && !yield(int(i)) {
						return
					}
				}
				return
			}
		}
		for i := from; i < to; i++ {
			if f.Matches(change(i)) && !yield(i) {
				return
			}
		}
	}
}

// search returns the positions of the puts and of the deletions that f selects.
func (x *KeyIndex) search(f *Filter, count int, change Change) (found [2][]uint32) {
	key := func(i uint32) []byte {
		key, _ := change(int(i))
		return key
	}
	x.build.Do(func() {
		for i := range count {
			kind := 0
			if _, deletion := change(i); deletion {
				kind = 1
			}
			x.sorted[kind] = append(x.sorted[kind], uint32(i))
		}
		for _, sorted := range x.sorted {
			slices.SortFunc(sorted, func(a, b uint32) int { return bytes.Compare(key(a), key(b)) })
		}
	})
	for kind, sorted := range x.sorted {
		if !f.Drops(kind == 1) {
			sorted = sorted[sort.Search(len(sorted), func(i int) bool { return bytes.Compare(key(sorted[i]), f.Key) >= 0 }):]
			found[kind] = sorted[:sort.Search(len(sorted), func(i int) bool { return f.endsBefore(key(sorted[i])) })]
		}
	}
	return found
}

// Select yields the entries of the revisions from first to last that f selects; each is valid until the next. When
// many watches read the same history, each pays a few binary searches per segment, and a scan of the unsealed tail.
// visited counts the entries that are looked at.
func (s *State) Select(f *Filter, first, last int64, visited *int) iter.Seq[Entry] {
	from, to := mvcc.Revision{Main: first}, mvcc.Revision{Main: last + 1}
	return func(yield func(Entry) bool) {
		defer runtime.KeepAlive(s)
		for _, p := range s.sealed[s.locate(from):] {
			end := p.search(to)
			change := func(i int) ([]byte, bool) {
				*visited++
				e := p.entry(i)
				return e.Key, e.Tombstone
			}
			for i := range p.byKey.Select(f, p.search(from), end, p.count(), change) {
				if p.isDead(i) {
					continue
				}
				if !yield(p.checkedEntry(i)) {
					return
				}
			}
			if end < p.count() {
				return
			}
		}
		for i := sort.Search(len(s.tail), func(i int) bool { return s.tail[i].Main >= first }); i < len(s.tail); i++ {
			*visited++
			if e := &s.tail[i]; e.Main > last || f.Matches(e.Key, e.Tombstone) && !yield(*e) {
				return
			}
		}
	}
}

// At returns a copy of the entry with a revision, unless it has been removed.
func (s *State) At(r mvcc.Revision) (Entry, bool) {
	for e := range s.entries(r, true) {
		return e.Owned(), e.Revision == r
	}
	return Entry{}, false
}
