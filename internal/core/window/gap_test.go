package window

import (
	"math"
	"math/rand/v2"
	"testing"
)

// TestGapRequestsEveryDroppedNumber: while a window moves in random steps, each dropped number is requested before the
// window has passed it by a quarter, and none twice. A forged number costs one request for each quarter.
func TestGapRequestsEveryDroppedNumber(t *testing.T) {
	t.Parallel()
	const size = 32
	for seed := range uint64(50) {
		random := rand.New(rand.NewPCG(seed, 0))
		var g Gap
		dropped, asked, requests := map[uint64]bool{}, map[uint64]bool{}, uint64(0)
		if seed%5 == 0 {
			g.Note(size, math.MaxUint64)
		}
		done := uint64(0)
		for range 300 {
			if random.IntN(20) == 0 {
				seq := done + size + 1 + random.Uint64N(size)
				g.Note(done+size, seq)
				dropped[seq] = true
			}
			done += random.Uint64N(4)
			after, last := g.Due(done, size, 0)
			if after < last {
				requests++
			}
			for seq := after + 1; seq <= last; seq++ {
				if asked[seq] || seq > done+size {
					t.Fatalf("seed %d: %d is requested twice, or beyond the window after %d", seed, seq, done)
				}
				asked[seq] = true
			}
			for seq := range dropped {
				if seq+size/4 <= done+size && !asked[seq] {
					t.Fatalf("seed %d: %d is not requested although the window ends at %d", seed, seq, done+size)
				}
			}
		}
		if requests == 0 || requests > done/(size/4) {
			t.Errorf("seed %d: %d requests while the window moves by %d", seed, requests, done)
		}
	}
}
