package node

import (
	"testing"

	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/wire"
)

// TestHeadLabels: a head says what follows it under rules 6, and has the bytes of release 3 under earlier rules.
func TestHeadLabels(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		labels  bool
		content delivery.Content
		stored  byte
	}{
		{false, delivery.Nothing, 0}, {false, delivery.Snapshot, 1}, {false, delivery.History, 1},
		{true, delivery.Nothing, 0}, {true, delivery.Snapshot, 2}, {true, delivery.History, 3}, {true, delivery.Recent, 4},
	} {
		state := &effect.State{Ordinal: 7, Vector: make(wire.Vector, 4)}
		due := (&checkpoints{labels: c.labels}).labelled(
			&delivery.Due{State: state, Delivered: 7, Records: 1, Content: c.content})
		head := appendHead(nil, due, c.content != delivery.Nothing)
		got, _, err := parseHead(head, 4)
		if err != nil || head[1] != c.stored || got.Content != delivery.Content(c.stored) {
			t.Errorf("%+v is stored as %d and read as %+v, error %v", c, head[1], got, err)
		}
	}
}
