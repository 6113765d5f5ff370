package cluster

import (
	"fmt"
	"strings"
	"testing"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/driver"
)

// TestHistory gives a history with two ordinals of the first epoch one more delivery.
func TestHistory(t *testing.T) {
	one, two := &Epoch{Setup: &driver.Setup{}}, &Epoch{Setup: &driver.Setup{}}
	type step struct {
		epoch             *Epoch
		previous, ordinal uint64
		chain             byte
		seq               uint64 // 0: a checkpoint
	}
	for _, c := range []struct {
		step
		rollBack bool // ordinal 2
		want     string
	}{
		{step{one, 1, 2, 2, 2}, false, "false <nil>"},
		{step{two, 2, 3, 3, 3}, false, "true <nil>"},
		{step{two, 0, 2, 2, 0}, false, "false <nil>"},
		{step{one, 1, 2, 9, 2}, false, "disagrees"},
		{step{two, 1, 2, 2, 2}, false, "which is of epoch"},
		{step{one, 1, 3, 3, 3}, false, "after ordinal 1"},
		{step{two, 2, 3, 3, 1}, false, "in ordinals 1 and 3"},
		{step{one, 0, 2, 9, 0}, false, "no correct replica had"},
		{step{one, 0, 3, 3, 0}, false, "no correct replica had"},
		{step{one, 2, 1, 1, 0}, false, "goes back"},
		{step{one, 1, 2, 2, 2}, true, "false <nil>"},
		{step{two, 1, 2, 9, 2}, true, "true <nil>"},
		{step{two, 1, 2, 9, 1}, true, "in ordinals 1 and 2"},
		{step{two, 0, 2, 2, 0}, true, "no correct replica had"},
	} {
		var h History
		record := func(s step) string {
			a := driver.HashApp{AppState: driver.AppState{Ordinal: s.ordinal, Chain: [32]byte{s.chain}},
				Previous: driver.AppState{Ordinal: s.previous}}
			d := effect.Delivery{Ordinal: s.ordinal, Updates: []wire.Update{{Seq: s.seq}}}
			if s.seq == 0 {
				d.Jump = new(effect.State)
			}
			return fmt.Sprint(h.record(s.epoch, &a, &d))
		}
		record(step{one, 0, 1, 1, 1})
		if record(step{one, 1, 2, 2, 2}); c.rollBack {
			h.RollBack(one, 1)
		}
		if got := record(c.step); !strings.Contains(got, c.want) {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
