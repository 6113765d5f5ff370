package checkpoints

import (
	"bytes"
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
		due := labelled(&delivery.Due{State: state, Delivered: 7, Records: 1, Content: c.content}, c.labels)
		head := appendHead(nil, due, c.content != delivery.Nothing)
		got, _, err := parseHead(head, 4)
		if err != nil || head[1] != c.stored || got.Content != delivery.Content(c.stored) {
			t.Errorf("%+v is stored as %d and read as %+v, error %v", c, head[1], got, err)
		}
	}
}

// TestHeads: what is written is read, and nothing else is.
func TestHeads(t *testing.T) {
	t.Parallel()
	d := &delivery.Due{State: &effect.State{Ordinal: 7, Time: 8, Vector: make(wire.Vector, 4), Transfers: make([]int64, 4), Sessions: []byte("sessions")},
		Delivered: 9, Digest: [32]byte{1}, Records: 2}
	for _, snapshot := range []bool{false, true} {
		b := appendHead(nil, d, snapshot)
		got, has, err := parseHead(b, 4)
		if err != nil || has != snapshot || !bytes.Equal(appendHead(nil, got, has), b) || got.At() != d.At() {
			t.Errorf("%+v, %v, %v", got, has, err)
		}
		for i := range len(b) - len("sessions") {
			if _, _, err := parseHead(b[:i], 4); err == nil {
				t.Errorf("%d of %d bytes are a head", i, len(b))
			}
		}
	}
	for _, wrong := range []func(*delivery.Due){func(d *delivery.Due) { d.Records = 0 }, func(d *delivery.Due) { d.Delivered = 6 }} {
		w := *d
		wrong(&w)
		if _, _, err := parseHead(appendHead(nil, &w, true), 4); err == nil {
			t.Errorf("%+v is a head", w)
		}
	}
	if _, _, err := parseHead(append([]byte{2}, appendHead(nil, d, true)[1:]...), 4); err == nil {
		t.Error("another version is a head")
	}
}
