package session

import (
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/wire"
)

// With the default limits, a key gets a sixteenth of a share, and then replaces only its own runs. A table from a
// checkpoint does the same.
func TestKeyShare(t *testing.T) {
	limits, greedy, other := Limits{Replicas: 4, Sessions: 65536, PerKey: true}, wire.ClientID{1}, wire.ClientID{2}
	table, runs := New(limits), uint64(0)
	table.Execute(1, other, 1, 0)
	for table.Execute(1, greedy, 3*runs+1, 0) == 0 {
		runs++
	}
	table.Execute(1, greedy, 2, 0) // its second run is now the least recently used
	restored, err := Parse(table.AppendState(nil), limits)
	if err != nil || runs != 4096 {
		t.Fatalf("%d runs: %v", runs, err)
	}
	for _, x := range []*Table{table, restored} {
		got := []effect.Why{x.Execute(1, greedy, 1e6, int64(time.Minute)), x.Executed(greedy, 1), x.Executed(greedy, 4),
			x.Executed(other, 2)}
		if want := []effect.Why{0, effect.Duplicate, effect.Expired, 0}; !slices.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	}
}
