package snapshot

import (
	"testing"

	"github.com/primebft/prime/internal/state/merkle"
)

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
	_, err := c.file.WriteAt([]byte{0xff}, pageSize+3*merkle.Size+17)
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
