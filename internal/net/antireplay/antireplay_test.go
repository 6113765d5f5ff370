package antireplay

import (
	"math/rand/v2"
	"testing"
)

// TestWindow: no number counts twice, whatever the order and however far the sender jumps, and none that is
// near is refused.
func TestWindow(t *testing.T) {
	t.Parallel()
	const size = 256
	for seed := range uint64(20) {
		random := rand.New(rand.NewPCG(seed, 0))
		w, came, highest := New(size), map[uint64]bool{}, uint64(0)
		for range 5000 {
			n := max(highest, size) + 1 - random.Uint64N(size+1)
			if random.IntN(500) == 0 {
				n = highest + random.Uint64N(4*size)
			}
			n = max(n, 1)
			if seen := w.Seen(n); seen != (came[n] || n+size <= highest) {
				t.Fatalf("seed %d: %d seen: %v; it came: %v, the highest is %d", seed, n, seen, came[n], highest)
			} else if seen {
				continue
			}
			w.Add(n)
			came[n], highest = true, max(highest, n)
		}
		if w.Highest() != highest {
			t.Errorf("the highest is %d, not %d", highest, w.Highest())
		}
	}
	w := New(size)
	w.Add(^uint64(0) - 5)
	w.Add(^uint64(0))
	if !w.Seen(^uint64(0)) || !w.Seen(1) || w.Seen(^uint64(0)-1) {
		t.Error("the largest number is not like others")
	}
}
