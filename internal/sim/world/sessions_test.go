package world

import (
	"pgregory.net/rapid"
	"testing"
	"time"

	"github.com/primebft/prime/internal/core/session"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/sim/kernel"
)

// TestSessionsAreTheirTwin: the core's table of sessions decides as its rules say, whatever is ordered.
func TestSessionsAreTheirTwin(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		limits := session.Limits{Replicas: rapid.IntRange(1, 4).Draw(t, "replicas"),
			Sessions: rapid.IntRange(1, 12).Draw(t, "sessions"), Grace: time.Millisecond}
		limits.PerKey = rapid.Bool().Draw(t, "per key")
		clients := rapid.IntRange(0, 12).Draw(t, "clients")
		table, twin, now := session.New(limits), newSessions(limits), kernel.Calendar
		for range rapid.IntRange(1, 500).Draw(t, "updates") {
			now += rapid.Int64Range(0, int64(time.Millisecond)).Draw(t, "later")
			origin := group.ID(rapid.IntRange(1, limits.Replicas).Draw(t, "origin"))
			client := kernel.ClientID(rapid.IntRange(0, clients).Draw(t, "client"))
			seq := uint64(now/1000) + uint64(rapid.Int64Range(-3000, 3000).Draw(t, "seq"))
			if rapid.Bool().Draw(t, "near others") {
				seq = uint64(kernel.Calendar/1000) + rapid.Uint64Range(0, 20).Draw(t, "number")
			}
			got, want := table.Execute(origin, client, seq, now), twin.execute(origin, client, seq, now)
			if got != want {
				t.Fatalf("update %d: %d, the rules say %d", seq, got, want)
			}
			if clients, _ := twin.remembered(); table.Len() != clients {
				t.Fatalf("%d clients, the rules say %d", table.Len(), clients)
			}
		}
	})
}
