package datagram

import (
	"bytes"
	"testing"

	"github.com/primebft/prime/internal/proto/wire"
)

// Fragments use the buffers of earlier messages. That changes no delivered message, and few buffers are kept.
func TestFragmentBuffersAreReused(t *testing.T) {
	t.Parallel()
	l, now := lone(t, wire.Bounded, 0)
	var delivered [][]byte
	arrive := func(id, index byte) {
		c := chunk{kind: chunkFragment, id: uint64(id), index: index, count: MaxFragments, total: MaxMessage,
			bytes: bytes.Repeat([]byte{id}, fragmentSize)}
		l.fragment(now, &c, func(message []byte) { delivered = append(delivered, message) })
	}
	for _, first := range []byte{0, 2} { // two messages at a time
		for index := range byte(MaxFragments) {
			arrive(first, index)
			arrive(first+1, index)
		}
	}
	for id, message := range delivered {
		if !bytes.Equal(message, bytes.Repeat([]byte{byte(id)}, MaxMessage)) {
			t.Errorf("message %d has changed", id)
		}
	}
	if arrive(4, 0); len(delivered) != 4 || len(l.in.spare) != MaxFragments-1 {
		t.Errorf("%d messages and %d spare buffers, want 4 and %d", len(delivered), len(l.in.spare), MaxFragments-1)
	}
}
