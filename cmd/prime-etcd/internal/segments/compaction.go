package segments

import (
	"iter"
	"math"
	"runtime"
	"slices"
	"sort"

	"go.etcd.io/etcd/server/v3/storage/mvcc"
)

// The work of a step of a compaction, in units of about the time to process a byte. These are part of the state
// machine: they decide what each step removes.
const (
	stepWork    = 512 << 10
	entryWork   = 64
	segmentWork = 32 << 10 // to remove or create a file
)

// Compaction removes the entries that no read at or after a revision needs: those that have a later entry of the same
// key at or before the revision, and tombstones before the revision.
//
// It first scans the entries backwards, and then removes the obsolete ones, oldest first. Each key therefore keeps a
// suffix of its history, from which etcd can build its index. Whether an entry is obsolete depends only on later
// entries, so a new scan of a restored state finds exactly the entries that are still to be removed.
type Compaction struct {
	// Revision is the oldest revision that stays readable.
	Revision int64
	// Scanned is the oldest entry that the scan has visited. It is zero when the scan is complete.
	Scanned mvcc.Revision

	seen *keySet // nil before the scan. Its state has all entries that the scan visits.
	// What the scan has found and is still to be removed, newest first.
	obsolete   []mvcc.Revision
	sizes      []int32
	tombstones []deletion // those that are the last entry of their key, up to Revision
}

// NewCompaction returns a compaction that has not begun.
func NewCompaction(revision int64) *Compaction {
	return &Compaction{Revision: revision, Scanned: mvcc.Revision{Main: revision + 1}}
}

// ResumeCompaction returns the compaction that had these exported fields when the state was saved.
func (s *State) ResumeCompaction(revision int64, scanned mvcc.Revision) *Compaction {
	c := NewCompaction(revision)
	c.scan(s, scanned, math.MaxInt)
	c.Scanned = scanned
	return c
}

func (c *Compaction) scanning() bool { return c.Scanned != mvcc.Revision{} }

// Done reports whether all obsolete entries have been removed.
func (c *Compaction) Done() bool { return !c.scanning() && len(c.obsolete) == 0 }

// scan continues the scan down to an entry, or until it has done the given work. It returns the work that is left.
func (c *Compaction) scan(s *State, to mvcc.Revision, work int) int {
	if c.seen == nil {
		c.seen = newKeySet(s)
	}
	for at, e := range c.seen.state.before(c.Scanned) {
		if work <= 0 || compare(e.Revision, to) < 0 {
			return 0
		}
		work -= entryWork + len(e.Key)/8
		c.Scanned = e.Revision
		if c.seen.add(e.Key, at) {
			if !e.Tombstone || e.Main == c.Revision {
				continue
			}
			c.tombstones = append(c.tombstones, deletion{string(e.Key), e.Revision})
		}
		c.obsolete, c.sizes = append(c.obsolete, e.Revision), append(c.sizes, int32(e.Size()))
	}
	c.Scanned = mvcc.Revision{}
	return work
}

// before yields the entries before a revision, newest first. Their values must not be read.
func (s *State) before(r mvcc.Revision) iter.Seq2[position, Entry] {
	return func(yield func(position, Entry) bool) {
		defer runtime.KeepAlive(s)
		end := sort.Search(len(s.tail), func(i int) bool { return compare(s.tail[i].Revision, r) >= 0 })
		for i, e := range slices.Backward(s.tail[:end]) {
			if !yield(position{int32(len(s.sealed)), int32(i)}, e) {
				return
			}
		}
		for segment, p := range slices.Backward(s.sealed[:min(s.locate(r)+1, len(s.sealed))]) {
			for i := p.search(r) - 1; i >= 0; i-- {
				if !p.isDead(i) && !yield(position{int32(segment), int32(i)}, p.entry(i)) {
					return
				}
			}
		}
	}
}

// ScanSteps estimates how many steps the scan of all entries takes.
func (b *Backend) ScanSteps() int64 { return b.Entries() * entryWork / stepWork }

// Step does a bounded part of a compaction, and returns how many entries it removed. Equal states take equal steps.
// It calls beforeRemoval unless it only scans.
func (b *Backend) Step(c *Compaction, beforeRemoval func()) (removed int) {
	s, work := b.Revisions(), stepWork
	if c.scanning() {
		work = c.scan(s, mvcc.Revision{}, work)
	}
	if c.scanning() {
		return 0
	}
	beforeRemoval()
	keep := len(c.obsolete)
	for keep > 0 && work > 0 {
		i := s.locate(c.obsolete[keep-1])
		if i == len(s.sealed) { // the rest is in the tail
			keep = 0
			break
		}
		p := &s.sealed[i]
		live := p.live
		for last := p.revision(p.count() - 1); keep > 0 && compare(c.obsolete[keep-1], last) <= 0; keep-- {
			live -= int(c.sizes[keep-1])
		}
		work -= entryWork*p.count() + s.mergeWork(i, live)
	}
	return b.remove(c, keep)
}

// mergeWork estimates what without writes if a segment is left with so many live bytes.
func (s *State) mergeWork(segment, live int) int {
	if live >= segmentBytes/2 {
		return 0
	}
	for _, i := range []int{segment - 1, segment + 1} {
		if i >= 0 && i < len(s.sealed) && s.sealed[i].live < segmentBytes/2 {
			live += s.sealed[i].live
		}
	}
	return segmentWork + live
}

// Finish does the rest of a compaction at once, and returns how many entries it removed. It merges segments in a single
// pass, so its result differs from that of steps. Store version 0 depends on that result.
func (b *Backend) Finish(c *Compaction) (removed int) {
	if c.scanning() {
		c.scan(b.Revisions(), mvcc.Revision{}, math.MaxInt)
	}
	return b.remove(c, 0)
}

// remove removes the oldest obsolete entries, until the given number is left.
func (b *Backend) remove(c *Compaction, keep int) (removed int) {
	doomed := c.obsolete[keep:]
	c.seen, c.obsolete, c.sizes = nil, c.obsolete[:keep], c.sizes[:keep]
	if len(doomed) == 0 {
		return 0
	}
	newest := doomed[0]
	slices.Reverse(doomed)
	s := b.Revisions().without(doomed, b.files)
	b.revisions.Store(s)
	b.files.Sweep(s)
	n := sort.Search(len(c.tombstones), func(i int) bool { return compare(c.tombstones[i].revision, newest) <= 0 })
	b.census.remove(len(doomed), c.tombstones[n:])
	c.tombstones = c.tombstones[:n]
	return len(doomed)
}
