package keeper

import (
	"slices"
	"testing"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/state/snapshot"
	"github.com/primebft/prime/internal/state/transfer"
)

type needs []uint64

func (n needs) Needed() []uint64 { return n }

func at(ordinal uint64) transfer.Target { return transfer.Target{Ordinal: ordinal} }

func TestRequestsAreRepeatedUntilTheyEnd(t *testing.T) {
	var k Keeper
	start := func(seconds int, target transfer.Target, want bool) {
		t.Helper()
		if got := k.Start(clock.Instant(seconds)*clock.Instant(RetryInterval), target); got != want {
			t.Fatalf("at %d s, the transfer of %d is told: %t", seconds, target.Ordinal, got)
		}
	}
	k.Join(at(9))
	start(0, k.Lacks(), true)
	start(0, k.Lacks(), false)
	start(1, k.Lacks(), true)
	k.Executed(needs{}, &effect.Delivery{Ordinal: 9})
	k.Join(at(12))
	start(1, at(5), true)
	if k.Lacks().Ordinal != 0 || k.Fetched(at(5)) {
		t.Errorf("a core with a state lacks %v, or gets the application's checkpoint", k.Lacks())
	}
	start(1, at(0), true)
	start(9, at(0), false)
}

// A checkpoint that has arrived is leased instead.
func TestCheckpointIsPinnedWhileItIsFetched(t *testing.T) {
	var k Keeper
	k.Learn(at(100))
	k.Start(0, at(7))
	if pins := k.Pins([]uint64{10, 11, 12, 13, 14, 15}); !slices.Contains(pins, 7) || len(pins) > snapshot.MaxPinned {
		t.Fatalf("pins %v", pins)
	}
	k.Start(0, at(0))
	if pins := k.Pins(nil); len(pins) > 0 {
		t.Errorf("pins %v remain", pins)
	}
}

func TestSkippedCheckpointIsReportedOnce(t *testing.T) {
	for reaches, want := range map[bool][]uint64{false: {0, 0, 4, 0}, true: {0, 0, 0, 0}} {
		var k Keeper
		if k.Executed(needs{}, &effect.Delivery{Ordinal: 4, State: &effect.State{}}); reaches {
			k.Reach(4)
		}
		if got := []uint64{k.Applied(3), k.Applied(4), k.Applied(4), k.Applied(4)}; !slices.Equal(got, want) {
			t.Errorf("reached %v: %v, want %v", reaches, got, want)
		}
	}
}
