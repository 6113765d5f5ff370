package release1

import (
	"testing"

	"pgregory.net/rapid"

	old "github.com/primebft/prime/internal/compat/release1/core/session"
	"github.com/primebft/prime/internal/core/session"
	"github.com/primebft/prime/internal/proto/wire"
)

// TestSessions: what release 1 has executed, or never would, is not executed in the next epoch; and what it would
// execute is, unless a client has left out more numbers than its part of the table has room for.
func TestSessions(t *testing.T) {
	t.Parallel()
	const window, clock = 64, uint64(1_700_000_000_000_000)
	limits := session.Limits{Replicas: 4, Sessions: 8}
	rapid.Check(t, func(t *rapid.T) {
		now := int64(clock) * 1000
		table := old.New(8, window)
		each := rapid.SampledFrom([]uint64{1, 60}).Draw(t, "gap")
		for range rapid.IntRange(0, 80).Draw(t, "count") {
			c := wire.ClientID{byte(rapid.IntRange(0, 11).Draw(t, "client"))}
			table.Execute(c, clock+each*rapid.Uint64Range(0, 3).Draw(t, "seq"), now)
		}
		floor, clients, err := Sessions(table.AppendState(nil), window)
		if err != nil || len(clients) != table.Len() {
			t.Fatalf("%d of %d clients, %v", len(clients), table.Len(), err)
		}
		next := session.Remember(floor, clients, limits, now)
		for c := range byte(12) {
			for seq := clock - 2; seq < clock+200; seq++ {
				before, after := table.Executed(wire.ClientID{c}, seq), next.Executed(wire.ClientID{c}, seq)
				if (before == 0) != (after == 0) {
					t.Fatalf("client %d seq %d: %d before, %d after", c, seq, before, after)
				}
			}
		}
		if _, err := session.Parse(next.AppendState(nil), limits); err != nil {
			t.Fatal(err)
		}
	})
	if _, _, err := Sessions([]byte("no table at all"), window); err == nil {
		t.Error("any bytes are sessions")
	}
}
