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
	flush := func(seconds int, want Output) {
		t.Helper()
		if got := k.Flush(clock.Instant(seconds) * clock.Instant(RetryInterval)); got != want {
			t.Fatalf("at %d s: %+v, want %+v", seconds, got, want)
		}
	}
	k.Request(Application, at(5))
	k.Join(at(9))
	flush(0, Output{Fetch: at(9)})
	flush(0, Output{})
	flush(1, Output{Fetch: at(9)})
	k.Executed(needs{}, &effect.Delivery{Ordinal: 9})
	k.Join(at(12))
	flush(1, Output{Fetch: at(5)})
	if core, application := k.Fetched(at(5)); core || !application {
		t.Errorf("for the core %v, for the application %v", core, application)
	}
	flush(1, Output{Cancel: true})
	flush(9, Output{})
}

func TestFetchedCheckpointIsPinnedUntilRead(t *testing.T) {
	var k Keeper
	k.Learn(at(100))
	k.Request(Core, at(7))
	k.Flush(0)
	for i, step := range []func(){
		func() { k.Fetched(at(7)) },
		func() { k.Executed(needs{}, &effect.Delivery{Ordinal: 7, Jump: &effect.State{}}) },
		func() { k.Install(7) },
		func() { k.BeginRead(7) },
		func() { k.Install(8) },
		func() { k.EndRead(7) },
	} {
		if pins := k.Pins([]uint64{10, 11, 12, 13, 14, 15}); !slices.Contains(pins, 7) || len(pins) > snapshot.MaxPinned {
			t.Fatalf("before step %d: pins %v", i, pins)
		}
		step()
		k.Flush(0)
	}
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
