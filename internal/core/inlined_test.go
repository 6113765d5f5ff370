package core

import (
	"slices"
	"testing"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/wire"
)

// TestOnlySparseProposalsAreCopied uses a proposal of 128 KiB, and requests of 32 KiB.
func TestOnlySparseProposalsAreCopied(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		useful []int // KiB of each request that take effect
		named  int   // the first so many are inlined
		shared []bool
	}{
		"full":       {[]int{31, 31, 31, 31}, 4, []bool{true, true, true, true}},
		"half":       {[]int{31, 31}, 2, []bool{true, true}},
		"sparse":     {[]int{31}, 1, []bool{false}},
		"padded":     {[]int{31, 15, 15}, 3, []bool{false, false, false}},
		"preordered": {[]int{31, 31}, 1, []bool{false, true}},
	} {
		o, d, in := &ordinal{bytes: 128 << 10}, &effect.Delivery{}, inlined{}
		for i, size := range c.useful {
			request := &wire.Envelope{Content: make([]byte, 32<<10)}
			if i < c.named {
				o.named = append(o.named, request)
			}
			d.Updates = append(d.Updates, wire.Update{Payload: request.Content[:size<<10]})
			d.Packs = append(d.Packs, effect.Pack{Updates: 1, Bytes: len(request.Content)})
			in.add(o, request, d)
		}
		in.detach(o, d)
		var shared []bool
		for i, p := range d.Packs {
			shared = append(shared, effect.SharesPayloads(p.Bytes, c.useful[i]<<10))
		}
		if !slices.Equal(shared, c.shared) {
			t.Errorf("%s: shared %v, want %v", name, shared, c.shared)
		}
	}
}
