package segments

import (
	"bytes"
	"cmp"
	"fmt"
	"iter"
	"math"
	"runtime"
	"slices"
	"sort"

	"go.etcd.io/etcd/server/v3/storage/mvcc"
)

// State is all revisions at one moment. It never changes, so any goroutine may read it without a lock. The zero State
// has none.
type State struct {
	sealed []placed // in the order of their revisions
	tail   []Entry  // what follows them; later states append to the same array

	sealedBytes, tailBytes int
}

// Size is the bytes of all entries that were not compacted.
func (s *State) Size() int64 { return int64(s.sealedBytes + s.tailBytes) }

// Last is the newest revision that is stored.
func (s *State) Last() (last mvcc.Revision) {
	if n := len(s.tail); n > 0 {
		return s.tail[n-1].Revision
	}
	if n := len(s.sealed); n > 0 {
		last = s.sealed[n-1].revision(s.sealed[n-1].count() - 1)
	}
	runtime.KeepAlive(s)
	return last
}

// locate is the first segment that does not end before a revision.
func (s *State) locate(r mvcc.Revision) int {
	return sort.Search(len(s.sealed), func(i int) bool {
		return compare(s.sealed[i].revision(s.sealed[i].count()-1), r) >= 0
	})
}

// entries yields those from a revision on; each is valid until the next. Without values no damage can be met; with
// them it is a panic, since etcd's interfaces have no error for it.
func (s *State) entries(from mvcc.Revision, values bool) iter.Seq[Entry] {
	return func(yield func(Entry) bool) {
		defer runtime.KeepAlive(s)
		give := func(e Entry) bool {
			if !values {
				e.Value = nil
			}
			return yield(e)
		}
		for _, p := range s.sealed[s.locate(from):] {
			read := p.entry
			if values {
				read = p.checkedEntry
			}
			for i := p.search(from); i < p.count(); i++ {
				if !p.isDead(i) && !give(read(i)) {
					return
				}
			}
		}
		first := sort.Search(len(s.tail), func(i int) bool { return compare(s.tail[i].Revision, from) >= 0 })
		for _, e := range s.tail[first:] {
			if !give(e) {
				return
			}
		}
	}
}

// Since yields the entries from a revision on; each is valid until the next. It is for fronts, which have no files of
// an earlier process: there it reads no value that the caller does not.
func (s *State) Since(revision int64) iter.Seq[Entry] {
	return s.entries(mvcc.Revision{Main: revision}, true)
}

// Append is the state with one more entry, which it keeps. Only one successor may be made of a state, unless that is
// from Branch.
func (s *State) Append(e Entry) (*State, error) {
	if last := s.Last(); compare(e.Revision, last) <= 0 || e.Main < 1 || e.Main > math.MaxInt64/2 || e.Sub < 0 ||
		e.Sub > math.MaxUint32 {
		return nil, fmt.Errorf("revision %d.%d cannot follow %d.%d", e.Main, e.Sub, last.Main, last.Sub)
	}
	next := *s
	next.tail, next.tailBytes = append(s.tail, e), s.tailBytes+e.Size()
	return &next, nil
}

// Branch is the same state, for a history that goes on otherwise than it did.
func (s *State) Branch() *State {
	next := *s
	next.tail = slices.Clip(s.tail)
	return &next
}

// Check says whether etcd could have written these entries, with these leases. Its index counts versions itself, from
// the oldest entry that it has seen, so other entries would give a store that has restored them other answers.
func (s *State) Check(leases map[int64]bool) error {
	keys := map[string]Standing{}
	for e := range s.entries(mvcc.Revision{}, false) {
		if !e.Follows(keys[string(e.Key)]) || len(e.Key) == 0 {
			return fmt.Errorf("revision %d of key %q does not fit the revisions before it", e.Main, e.Key)
		}
		keys[string(e.Key)] = e.Standing()
	}
	for key, is := range keys {
		if is.Lease != 0 && !leases[is.Lease] {
			return fmt.Errorf("key %q has lease %x, which does not exist", key, is.Lease)
		}
	}
	return nil
}

// Standing is the state of a key after an entry. Main is 0 if it has had none, and Version is 0 if it was deleted.
type Standing struct {
	mvcc.Revision
	Create, Version, Lease int64
}

// Standing returns the state in which the entry leaves its key.
func (e *Entry) Standing() Standing { return Standing{e.Revision, e.Create, e.Version, e.Lease} }

// Follows reports whether the entry continues the history of its key.
func (e *Entry) Follows(was Standing) bool {
	switch {
	case e.Tombstone:
		return was.Main == 0 || was.Version > 0
	case was.Version > 0:
		return e.Create == was.Create && e.Version == was.Version+1
	case was.Main > 0:
		return e.Create == e.Main && e.Version == 1 && was.Main < e.Main
	}
	return e.Create > 0 && e.Create <= e.Main && e.Version > 0 && e.Version <= e.Main
}

// Seal is the state with a tail that is shorter than a segment.
func (s *State) Seal(files *Files) *State {
	if headerBytes+s.tailBytes <= segmentBytes {
		return s
	}
	next := *s
	next.sealed = slices.Clone(s.sealed)
	for headerBytes+next.tailBytes > segmentBytes {
		p, rest := cut(next.tail, files)
		next.sealed, next.tail = append(next.sealed, p), rest
		next.sealedBytes, next.tailBytes = next.sealedBytes+p.live, next.tailBytes-p.live
	}
	next.tail = slices.Clone(next.tail) // lets go of the values before it
	next.place()
	return &next
}

// unplaced is the slot of a new segment.
const unplaced = -1

// cut makes a segment of as many entries as fit, and of one at least.
func cut(entries []Entry, files *Files) (p placed, rest []Entry) {
	n := 0
	for n < len(entries) && (n == 0 || headerBytes+p.live+entries[n].Size() <= segmentBytes) {
		p.live += entries[n].Size()
		n++
	}
	p.segment, p.slot = files.adopt(build(entries[:n])), unplaced
	return p, entries[n:]
}

// without is the state without some revisions, which are in their order.
func (s *State) without(doomed []mvcc.Revision, files *Files) *State {
	defer runtime.KeepAlive(s)
	next := &State{}
	var sparse []placed
	for _, p := range s.sealed {
		last := p.revision(p.count() - 1)
		if n := sort.Search(len(doomed), func(i int) bool { return compare(doomed[i], last) > 0 }); n > 0 {
			p.kill(doomed[:n])
			doomed = doomed[n:]
		}
		next.sealedBytes += p.live
		if p.live < segmentBytes/2 {
			sparse = append(sparse, p)
			continue
		}
		next.sealed, sparse = append(append(next.sealed, merge(sparse, files)...), p), nil
	}
	next.sealed = append(next.sealed, merge(sparse, files)...)
	next.tail = make([]Entry, 0, len(s.tail))
	for _, e := range s.tail {
		if _, dead := slices.BinarySearchFunc(doomed, e.Revision, compare); !dead {
			next.tail, next.tailBytes = append(next.tail, e), next.tailBytes+e.Size()
		}
	}
	next.place()
	return next
}

// kill marks entries as dead, in bits of its own.
func (p *placed) kill(doomed []mvcc.Revision) {
	dead := make([]byte, (p.count()+7)/8)
	copy(dead, p.dead)
	i := p.search(doomed[0])
	for _, r := range doomed {
		for compare(p.revision(i), r) < 0 {
			i++
		}
		if p.revision(i) == r {
			dead[i/8] |= 1 << (i % 8)
		}
	}
	p.dead = dead
	p.measure()
}

// merge writes neighbours anew that are less than half full. One that is alone stays until half of it is dead, so no
// byte is written again unless as many were deleted or segments become fewer.
func merge(sparse []placed, files *Files) (merged []placed) {
	if len(sparse) == 1 && sparse[0].lost < sparse[0].live {
		return sparse
	}
	most := 0
	for _, p := range sparse {
		most += p.live / rowBytes
	}
	entries, size := make([]Entry, 0, min(most, segmentBytes/rowBytes)), headerBytes
	flush := func() {
		if len(entries) > 0 {
			p, _ := cut(entries, files)
			merged, entries, size = append(merged, p), entries[:0], headerBytes
		}
	}
	for _, p := range sparse {
		for i := range p.count() {
			if p.isDead(i) {
				continue
			}
			e := p.checkedEntry(i)
			if size+e.Size() > segmentBytes {
				flush()
			}
			entries, size = append(entries, e), size+e.Size()
		}
	}
	flush()
	return merged
}

// bySlot is the segments in the order of the snapshot.
func (s *State) bySlot() []*placed {
	all := make([]*placed, len(s.sealed))
	for i := range s.sealed {
		all[i] = &s.sealed[i]
	}
	slices.SortStableFunc(all, func(a, b *placed) int { return cmp.Compare(a.slot, b.slot) })
	return all
}

// sparePages is how many empty pages a snapshot may have, beyond as many as it has full ones.
const sparePages = 16

// place gives each new segment the first gap that is large enough. If gaps are most of the snapshot, all move together.
func (s *State) place() {
	type gap struct{ from, to int }
	var gaps []gap
	var fresh []*placed
	all, end, used := s.bySlot(), 0, 0
	for _, p := range all {
		if used += len(p.pages); p.slot == unplaced {
			fresh = append(fresh, p)
			continue
		}
		if p.slot > end {
			gaps = append(gaps, gap{end, p.slot})
		}
		end = p.slot + len(p.pages)
	}
	if end > 2*used+sparePages {
		fresh, gaps, end = all, nil, 0
	}
	gaps = append(gaps, gap{end, math.MaxInt})
	for _, p := range fresh {
		g := &gaps[slices.IndexFunc(gaps, func(g gap) bool { return g.to-g.from >= len(p.pages) })]
		p.slot, g.from = g.from, g.from+len(p.pages)
	}
}

// Owned is the entry with a key and a value that point into nobody else's bytes.
func (e Entry) Owned() Entry {
	e.Key, e.Value = bytes.Clone(e.Key), bytes.Clone(e.Value)
	return e
}
