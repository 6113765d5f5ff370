package transfer

import (
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime/internal/sys/quota"
)

func TestPeersPinOneCheckpointWhileTheyAsk(t *testing.T) {
	var p Pins
	now := time.Unix(1e9, 0)
	p.Inherit(now, []uint64{3})
	p.Inherit(now, []uint64{4}) // a later epoch
	p.Peer(now, 2, Request{Ordinal: 5})
	p.Peer(now, 2, Request{Ordinal: 6})
	if got := p.Ordinals(now, true); !slices.Equal(got, []uint64{3, 6}) {
		t.Errorf("pinned: %v", got)
	}
	for range 3 * time.Hour / remindEvery {
		now = now.Add(remindEvery)
		p.Peer(now, 2, Request{Ordinal: 6})
	}
	if got := p.Ordinals(now, true); !slices.Equal(got, []uint64{6}) {
		t.Errorf("pinned after three hours: %v", got)
	}
	if got := p.Ordinals(now.Add(pinnedFor), true); len(got) != 0 {
		t.Errorf("pinned after the last request: %v", got)
	}
}

// Faulty readers have begun to pin checkpoints 1 to 8 before a correct one begins to fetch checkpoint 9.
func TestHoardedPins(t *testing.T) {
	const size = 1 << 30
	for name, hoarder := range map[string]struct {
		keys byte
		sent uint64 // with each request
	}{"one key": {1, 1 << 20}, "slow": {8, 1}, "without end": {8, size}} {
		var p Pins
		now := time.Unix(1e9, 0)
		for round := range 8 {
			now = now.Add(remindEvery)
			for i := range byte(8) {
				p.Reader(now, quota.Key([32]byte{i % hoarder.keys}), Request{uint64(i) + 1, size, true, hoarder.sent})
			}
			if round > 0 {
				p.Reader(now, quota.Key([32]byte{99}), Request{9, size, true, 1 << 20})
			}
		}
		if got := p.Ordinals(now, true); len(got) != readerPins || !slices.Contains(got, 9) {
			t.Errorf("%s: pinned %v", name, got)
		}
		if got := p.Ordinals(now, false); len(got) != 0 {
			t.Errorf("%s: pinned %v without space", name, got)
		}
	}
}

func TestClaimsAreLimited(t *testing.T) {
	var p Pins
	now := time.Unix(1e9, 0)
	if p.Reader(now, quota.Key([32]byte{}), Request{Ordinal: 1}); len(p.readers) != 0 {
		t.Error("a request for hashes pins a checkpoint")
	}
	for i := range uint64(2 * maxClaims) {
		p.Reader(now, quota.Key([32]byte{}), Request{Ordinal: i, Blocks: true})
	}
	if len(p.readers) != maxClaims {
		t.Errorf("%d claims, want %d", len(p.readers), maxClaims)
	}
}

func TestAmounts(t *testing.T) {
	for want, p := range map[string]Progress{
		"4 of 16 blocks, 1.0 MiB of 4.0 MiB at 1.0 MiB/s, about 3s left": {Done: 4, Blocks: 16, Stored: 1 << 20,
			Size: 4 << 20, PerS: 1 << 20, LeftS: 3},
		"70 ordinals to execute, about 1m30s left": {Phase: PhaseReplay, Replay: 70, LeftS: 89.5},
	} {
		if got := p.Amounts(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
