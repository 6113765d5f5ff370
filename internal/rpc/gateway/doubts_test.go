package gateway

import (
	"testing"
	"time"

	"github.com/primebft/prime/internal/proto/wire"
)

// TestDoubts: what a client says of results is news once an hour, is forgotten after that, does not hide what another
// says, and does not make the replica remember more than a few.
func TestDoubts(t *testing.T) {
	t.Parallel()
	var d doubts
	now := time.Unix(1e9, 0)
	expect := func(what string, ordinal uint64, clients int) {
		t.Helper()
		if o, c := d.last(now); o != ordinal || c != clients {
			t.Errorf("%s: ordinal %d, %d clients; want %d, %d", what, o, c, ordinal, clients)
		}
	}
	expect("nobody has said anything", 0, 0)
	if !d.add(wire.ClientID{1}, 7, now) || d.add(wire.ClientID{1}, 8, now) {
		t.Error("the first word of a client is news, and the second is not")
	}
	expect("one client", 7, 1)
	now = now.Add(doubted / 2)
	if !d.add(wire.ClientID{2}, 9, now) {
		t.Error("one client's word hides that of another")
	}
	expect("two clients", 9, 2)
	now = now.Add(doubted / 2)
	expect("the first one's hour is over", 9, 1)
	if !d.add(wire.ClientID{1}, 10, now) {
		t.Error("after an hour it is no news")
	}
	for i := range 2 * mostDoubters {
		d.add(wire.ClientID{3, byte(i)}, 11, now)
	}
	expect("many clients", 11, mostDoubters)
	now = now.Add(doubted)
	expect("all hours are over", 0, 0)
}
