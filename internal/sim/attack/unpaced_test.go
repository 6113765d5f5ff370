package attack

import (
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/trace"
	"github.com/primebft/prime/internal/proto/wire"
)

// A stockpiling origin continues its lane with full requests, sends the first one last, and leaves out a correct peer.
func TestStockpileSendsFirstRequestLast(t *testing.T) {
	t.Parallel()
	h, lanes := hostOf(), wire.Vector{{}, {}, {Seq: 10}, {}}
	h.Limits = core.Limits{InFlight: 2, UpdateBytes: 100, RequestBytes: 400, RequestUpdates: 8}
	machine := stockpile().Wrap(h, &puppet{sends: []effect.Send{{Msg: &wire.Status{Preorders: lanes, Held: lanes}}}})
	out := effect.Output{Deliver: []effect.Delivery{{Updates: []wire.Update{{Client: wire.ClientID{1}}}}}}
	for i := range 30 {
		if machine.Step(clock.Instant(time.Duration(i)*h.Pause), core.Tick, &out); i == 27 {
			lanes[2].Seq = 28
		}
	}
	var got []uint64
	for _, s := range out.Sends {
		if m, ok := s.Msg.(*wire.PreorderRequest); ok {
			if got = append(got, m.Seq); s.To != group.SetOf(1, 3, 4) || len(m.Updates)*len(m.Updates[0].Payload) != 400 {
				t.Errorf("request %d has %d updates and goes to %s", m.Seq, len(m.Updates), s.To)
			}
		}
	}
	want := []uint64{12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 22, 23, 24, 25, 26, 27, 28, 11, 30, 31}
	if !slices.Equal(got, want) {
		t.Errorf("requests %v are sent, want %v", got, want)
	}
}

// viewChanger is a machine that enters a new view in every step.
type viewChanger struct{ puppet }

func (*viewChanger) Step(_ clock.Instant, _ core.Input, out *effect.Output) {
	out.Emit(trace.Event{Kind: trace.Preinstalled})
}

// A racing leader takes over in the middle of a view, keeps the window filled, and stops when the view ends.
func TestRaceKeepsWindowFilled(t *testing.T) {
	t.Parallel()
	h, first := hostOf(), &wire.PrePrepare{View: 3, Ordinal: 11, Base: make(wire.Vector, 4), Rows: make(wire.Rows, 4)}
	h.Limits.OrdinalWindow = 4
	r := race().Wrap(h, &puppet{sends: []effect.Send{{Msg: first}, {Msg: &wire.Commit{}}}}).(*racer)
	expect := func(executed uint64, want ...uint64) {
		t.Helper()
		out := effect.Output{Deliver: []effect.Delivery{{Ordinal: executed}}}
		r.Step(0, core.Tick, &out)
		var got []uint64
		for _, s := range out.Sends {
			got = append(got, wire.OrdinalOf(s.Msg))
		}
		if !slices.Equal(got, want) {
			t.Errorf("after ordinal %d it proposes %v, want %v", executed, got, want)
		}
	}
	expect(0, 11, 12, 13, 14, 15, 16, 17) // seven eighths of a view window of 20
	expect(2, 18, 19)
	r.Machine = &viewChanger{}
	expect(14)
}
