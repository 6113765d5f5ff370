package fault

import (
	"maps"
	"math/rand/v2"
	"slices"
)

// inode is a file: what programs see, and what is on the platter.
type inode struct {
	seen    []byte
	durable []byte
	dirty   map[int]bool // pages that the next sync writes to the platter
	lost    map[int]bool // pages that never get there, because a sync failed
}

// write puts b at an offset, behind zeros if the file ends before.
func (f *inode) write(b []byte, offset int) {
	if gap := offset + len(b) - len(f.seen); gap > 0 {
		f.seen = append(f.seen, make([]byte, gap)...)
	}
	copy(f.seen[offset:], b)
	if f.dirty == nil {
		f.dirty = map[int]bool{}
	}
	for page := offset / Page; page*Page < offset+len(b); page++ {
		f.dirty[page] = true
	}
}

// pages is the dirty ones, ascending.
func (f *inode) pages() []int {
	return slices.Sorted(maps.Keys(f.dirty))
}

// copied puts a part of what is seen into what is on a platter.
func (f *inode) copied(platter []byte, from, to int) []byte {
	if grow := to - len(platter); grow > 0 {
		platter = append(platter, make([]byte, grow)...)
	}
	copy(platter[from:to], f.seen[from:to])
	return platter
}

// page puts a page of what is seen into what is on a platter, unless it is lost.
func (f *inode) page(platter []byte, page int) []byte {
	from, to := min(page*Page, len(f.seen)), min((page+1)*Page, len(f.seen))
	if f.lost[page] {
		from = to
	}
	return f.copied(platter, from, to)
}

// settle makes durable what is dirty.
func (f *inode) settle() {
	for page := range f.dirty {
		f.durable = f.page(f.durable, page)
	}
	f.durable, f.dirty = f.copied(f.durable, len(f.seen), len(f.seen))[:len(f.seen)], nil
}

// fail is a sync that fails, as that of an operating system does: some pages are written, and none is dirty any more.
// Those that were not written are still seen, until the power goes. To write them again in the same file does not
// help: ext4, for one, then writes blocks that it still takes for empty.
func (f *inode) fail(rng *rand.Rand) {
	for _, page := range f.pages() {
		if rng.IntN(2) == 0 {
			f.durable = f.page(f.durable, page)
			continue
		}
		if f.lost == nil {
			f.lost = map[int]bool{}
		}
		f.lost[page] = true
	}
	f.dirty = nil
}

// cut makes the file shorter.
func (f *inode) cut(size int) {
	f.seen = f.seen[:min(size, len(f.seen))]
	for page := range f.lost {
		if page*Page >= size {
			delete(f.lost, page) // what comes there is new
		}
	}
}

// replace makes other content durable.
func (f *inode) replace(content []byte) {
	f.seen, f.durable, f.dirty, f.lost = content, slices.Clone(content), nil, nil
}

// survivors is what a loss of power leaves of a file: all that was synced, and of what was written since then nothing,
// everything, the beginning, or any of its pages; the others are as they were, or zero if they were not there.
func (f *inode) survivors(rng *rand.Rand) []byte {
	left := slices.Clone(f.durable)
	if len(f.dirty) == 0 {
		return left
	}
	pages := f.pages()
	switch rng.IntN(4) {
	case 0:
		return left
	case 1:
		for _, page := range pages {
			left = f.page(left, page)
		}
		return left
	case 2:
		last := pages[rng.IntN(len(pages))]
		for _, page := range pages {
			if page < last {
				left = f.page(left, page)
			}
		}
		from := last * Page
		to := from + rng.IntN(min((last+1)*Page, len(f.seen))-from+1)
		if f.lost[last] {
			from = to
		}
		return f.copied(left, from, to)
	}
	for _, page := range pages {
		if rng.IntN(2) == 0 {
			left = f.page(left, page)
		}
	}
	return f.copied(left, len(f.seen), len(f.seen))
}
