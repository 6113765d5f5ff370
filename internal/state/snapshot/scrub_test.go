package snapshot

import "testing"

// Damage in a page that does not change is mended some time.
//
//make:test-slow
func TestDamageIsNotInheritedForEver(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	b := newBook(t, 6)
	b.next()
	c := b.next()
	f, err := b.disk.Open(b.store.blocks.path(c.leaves[3]))
	b.check(err)
	_, err = f.WriteAt([]byte{0xff}, 17)
	b.check(err)
	for i := range 2000 {
		if i%500 == 0 {
			b.store.Close()
			b.open()
			from := b.store.Find(c.Digest()).Application()
			for _, p := range b.pages {
				b.check(p.Skip(from))
			}
		}
		c = b.next()
	}
	if _, err := c.AppendBlock(nil, 3); err != nil {
		t.Errorf("2,000 checkpoints and 4 starts later: %v; %d checkpoints are left", err, len(b.store.List()))
	}
}

// TestRechecksAreBounded: a checkpoint rechecks few blocks of a state of any size, and each block has its turn.
func TestRechecksAreBounded(t *testing.T) {
	t.Parallel()
	const count = 10_000
	seen := map[uint64]bool{}
	for ordinal := range uint64(count) {
		seen[newRecheck(2000*ordinal, count).turn] = true
	}
	r, due := newRecheck(2000, count), 0
	for i := range count {
		if r.due(i) {
			due++
		}
	}
	if due != mostRechecks || len(seen) != int(r.stride) {
		t.Errorf("%d blocks are rechecked, and %d of %d turns occur", due, len(seen), r.stride)
	}
}
