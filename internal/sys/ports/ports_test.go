package ports

import "testing"

func another(t *testing.T) *holder {
	h := &holder{}
	t.Cleanup(func() {
		for _, claim := range h.claims {
			claim.Close()
		}
	})
	return h
}

func reserve(t *testing.T, h *holder, count int) int {
	t.Helper()
	base, err := h.reserve(count)
	if err != nil {
		t.Fatal(err)
	}
	return base
}

// TestNoPortIsGivenTwice: not to one process or to two, though nobody listens on it, and not as a port for operators.
func TestNoPortIsGivenTwice(t *testing.T) {
	holders, given := []*holder{another(t), another(t)}, map[int]bool{}
	for turn := range 120 {
		base := reserve(t, holders[turn%2], 8)
		for port := base; port < base+8; port++ {
			if given[port] || given[port+1000] || port+1000 >= 32768 {
				t.Fatalf("turn %d gives %d", turn, port)
			}
			given[port], given[port+1000] = true, true
		}
	}
}

func TestTakenPortsAreLeftOut(t *testing.T) {
	h := another(t)
	taken := reserve(t, h, 4) + 7
	if l, err := listen(taken); err == nil {
		defer l.Close()
	}
	if base := reserve(t, h, 4); base <= taken && taken < base+4 {
		t.Errorf("ports from %d are given, though %d is taken", base, taken)
	}
}

// TestBlocksAreLeftForOthers: a process that runs cluster after cluster goes round in its own blocks.
func TestBlocksAreLeftForOthers(t *testing.T) {
	h := another(t)
	for range blocks + 1 {
		reserve(t, h, 128)
	}
	if _, err := h.reserve(blockSize); err == nil || len(h.claims) > mostBlocks {
		t.Errorf("%v, with %d blocks", err, len(h.claims))
	}
}
