package delivery

import (
	"bytes"
	"io"
	"slices"
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/history"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/feature"
)

// TestRefilledRecordsHaveRules: watchers get the records of a history with the protocol versions of their epochs.
func TestRefilledRecordsHaveRules(t *testing.T) {
	t.Parallel()
	window, file := history.NewWindow(1<<20), new(bytes.Buffer)
	for epoch := uint32(1); epoch <= 3; epoch++ {
		window.Add([]app.Record{{Epoch: epoch, Ordinal: uint64(epoch), Index: 1, Total: 1}}, 0, 1)
	}
	if _, err := window.Snapshot().WriteTo(file); err != nil {
		t.Fatal(err)
	}
	c := &Checkpoint{Refill: true, Due: &Due{State: &effect.State{Ordinal: 3}},
		Open: func() (io.ReadCloser, error) { return io.NopCloser(file), nil }}
	held, _, _ := NewRecords(1, 3, 1<<20, 1<<20).readBack(c, feature.Timeline{Rules: 9, Since: 2})
	var got []int
	for _, e := range held {
		got = append(got, e.records[0].Rules)
	}
	if want := []int{8, 9, 9}; !slices.Equal(got, want) {
		t.Errorf("rules %v, want %v", got, want)
	}
}
