package viewchange

import (
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// TestReleasedSelection: the same reports are valid, and bind the same proposals, as in release 4, which computed the
// digest. Otherwise replicas of two releases could not complete a view change together.
func TestReleasedSelection(t *testing.T) {
	t.Parallel()
	const want = "98dce2622d76b1567495c5f10794da3544d9943cd7dfb52a7414b6b173411d2c"
	g, source, sum := group.MustNew(1, 0), rand.NewPCG(1, 2), sha256.New()
	below := func(n uint64) uint64 { return source.Uint64() % n }
	votes := func() (all []*wire.Envelope) {
		some, more := below(16), below(16)
		for id := range group.Set(some | more).All() {
			all = append(all, &wire.Envelope{Header: wire.Header{Sender: id}})
		}
		return all
	}
	for range 2000 {
		s := New(5, Config{Group: g, Epoch: 2, Window: 6})
		for range g.N() {
			m := &wire.Report{View: 5, Executed: below(4)}
			if base := below(4); below(3) == 0 {
				m.Carried = &wire.Carried{Resolution: wire.Resolution{View: 1 + below(4), Base: base, Start: base + 3},
					Bindings: wire.Bindings{{byte(below(9))}, {byte(below(9))}}, Prepares: votes()}
			}
			for o := m.Executed + 1 + below(8); o < 10; o += 1 + below(8) {
				vote := wire.Vote{View: 1 + below(4), Ordinal: o, Proposal: wire.Digest{byte(1 + below(99))},
					Incarnations: wire.Digest{byte(below(8) / 7)}}
				m.Prepared = append(m.Prepared, wire.Prepared{Vote: vote, Prepares: votes()})
			}
			s.reports = append(s.reports, m)
			fmt.Fprintln(sum, s.valid(m))
		}
		r, ok := s.selection(g.Others(group.ID(1 + below(4))))
		fmt.Fprintln(sum, r.digest[:], ok)
	}
	if got := fmt.Sprintf("%x", sum.Sum(nil)); got != want {
		t.Errorf("the results have the digest %s, want %s", got, want)
	}
}
