package release1

import (
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime/internal/compat/release2"
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/core/section"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// TestOptionalMethods: each adapter has only its own release's methods, by which the engine detects features.
func TestOptionalMethods(t *testing.T) {
	t.Parallel()
	for release, c := range map[int]any{1: &Core{}, 2: &release2.Core{}} {
		_, anchor := c.(interface{ Anchor() uint64 })
		_, save := c.(interface{ Save(*section.Writer) })
		_, endBy := c.(interface {
			EndBy(func([]byte, int64) bool)
		})
		if anchor != (release == 1) || save != (release == 2) || endBy != (release == 2) {
			t.Errorf("release %d has Anchor: %t, Save: %t, EndBy: %t", release, anchor, save, endBy)
		}
	}
}

// TestOrderOfRefusals: release 1 reports the refusals of the session table first. Release 2 keeps the submitted order.
func TestOrderOfRefusals(t *testing.T) {
	t.Parallel()
	cfg := core.Config{
		Self: 1, Group: group.MustNew(0, 0), Epoch: 1, Incarnations: []uint32{1},
		Limits: core.Limits{UpdateBytes: 1, RequestBytes: 1, RequestUpdates: 1, InFlight: 1, PendingBytes: 1,
			Sessions: 1, SessionWindow: 64, OrdinalWindow: 1, History: 1},
		Timing: core.Timing{Retransmit: time.Second, Fetch: time.Second},
	}
	first, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	second, err := release2.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	updates := []wire.Update{{Client: wire.ClientID{1}, Seq: 1, Payload: []byte("long")}, {Client: wire.ClientID{1}}}
	for c, want := range map[core.Machine][]effect.Why{
		first:  {effect.Expired, effect.Oversized},
		second: {effect.Oversized, effect.Expired},
	} {
		var out effect.Output
		c.Step(1, core.Input{Submit: updates}, &out)
		if !slices.EqualFunc(out.Refused, want, func(r effect.Refusal, why effect.Why) bool { return r.Why == why }) {
			t.Errorf("%T refuses %v, want the reasons %v", c, out.Refused, want)
		}
	}
}
