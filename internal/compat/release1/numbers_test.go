package release1

import (
	"slices"
	"testing"

	"github.com/primebft/prime/internal/compat/release1/core/session"
	"github.com/primebft/prime/internal/proto/wire"
)

// TestUsedNumbers: of a client with a session it is the highest that was executed, of others the highest of any session
// that was forgotten.
func TestUsedNumbers(t *testing.T) {
	t.Parallel()
	one, two, three, none := wire.ClientID{1}, wire.ClientID{2}, wire.ClientID{3}, wire.ClientID{4}
	table := session.New(2, 128)
	clients := []wire.ClientID{one, two, three, none}
	if used := usedIn(table.AppendState(nil), table.Len(), clients); !slices.Equal(used, make([]uint64, 4)) {
		t.Errorf("of an empty table: %v", used)
	}
	for _, u := range []struct {
		client wire.ClientID
		seq    uint64
	}{{one, 50}, {two, 100}, {two, 90}, {three, 200}} { // the last forgets the first
		if why := table.Execute(u.client, u.seq, 0); why != 0 {
			t.Fatalf("update %d is refused: %d", u.seq, why)
		}
	}
	want := []uint64{50, 100, 200, 50}
	if used := usedIn(table.AppendState(nil), table.Len(), clients); !slices.Equal(used, want) {
		t.Errorf("%v, want %v", used, want)
	}
}
