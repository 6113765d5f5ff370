package core_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// The client signatures that an origin offers follow those that a leader inlines.
func TestSignaturesInAnOffer(t *testing.T) {
	t.Parallel()
	for name, x := range map[string]struct {
		settings string
		warners  []group.ID
		most     int
	}{
		"by the timers":  {"floor=60ms", nil, 50},
		"by the bytes":   {"floor=60ms named=49152", nil, 32},
		"short timers":   {"floor=20ms", nil, 16},
		"rules 8":        {"floor=60ms rules=8", nil, 16},
		"f warnings":     {"floor=60ms", []group.ID{4}, 50},
		"f+k+1 warnings": {"floor=60ms", []group.ID{2, 4}, 16},
	} {
		for _, count := range []int{x.most, x.most + 1} {
			c := newClaim(t, "group f=1 judged updates=64 "+x.settings+quietly, "advance 10ms")
			for _, id := range x.warners {
				c.tell(id, &wire.Turnaround{View: 1, Number: 100, Nanos: 1})
			}
			c.do(fmt.Sprintf("signed r3 count=%d", count))
			got := c.says(3, wire.KindPreorderRequest)[0].env.Msg.(*wire.PreorderRequest)
			if got.Offered() != (count == x.most) {
				t.Errorf("%s: %d signatures are offered: %v", name, count, got.Offered())
			}
		}
	}
}

// A replica accepts twice the client signatures that a correct leader has in unordered proposals, whatever its timers.
func TestRoomForSignatures(t *testing.T) {
	t.Parallel()
	for settings, most := range map[string]int{"": 512, "named=65536": 256, "named=32768": 128, "rules=8": 128} {
		c := newClaim(t, "group f=1 "+settings, "drop")
		for o, count := range []int{most / 2, most / 2, 1} {
			m := c.naming(uint64(o+1), c.offer(4, uint64(o+1), c.signedUpdates(count)...))
			m.Base[3] = c.summary(1, uint64(o)).Vector[3]
			c.tell(1, m)
		}
		if c.do("advance 150ms"); len(c.prepares()) != 2 {
			t.Errorf("%q: r3 prepares %v, want two ordinals", settings, c.prepares())
		}
	}
}

// Between sites, four replicas accept five full proposals before the first is ordered. Other clusters accept two.
func TestRoomBetweenSites(t *testing.T) {
	t.Parallel()
	size := len(newClaim(t, "group f=1").offer(4, 1).Raw)
	for settings, want := range map[string]int{
		"f=1 proposals=100": 5, "f=1 proposals=101": 2, "f=1 proposals=100 rules=8": 2, "f=1 k=1 proposals=100": 2,
	} {
		c := newClaim(t, fmt.Sprintf("group %s named=%d", settings, size), "drop")
		for o := uint64(1); o <= 6; o++ {
			m := c.naming(o, c.offer(4, o))
			m.Base[3] = c.summary(1, o-1).Vector[3]
			c.tell(1, m)
		}
		if c.do("advance 100ms"); len(c.prepares()) != want {
			t.Errorf("%s: r3 prepares %v, want %d ordinals", settings, c.prepares(), want)
		}
	}
}

// The wider window holds more proposals and more offers, but no larger ones.
func TestLeaderFillsTheWindowBetweenSites(t *testing.T) {
	t.Parallel()
	size := len(newClaim(t, "group f=1").offer(4, 1).Raw)
	c := newClaim(t, fmt.Sprintf("group f=1 proposals=100 named=%d", size), "advance 10ms", "drop type=COMMIT")
	for seq := uint64(1); seq <= 6; seq++ {
		c.inject(4, group.SetOf(1), &wire.PreorderRequest{Seq: seq, NotBefore: 1})
	}
	c.do("advance 90ms")
	var offers []int
	for _, s := range c.says(1, wire.KindPrePrepare) {
		offers = append(offers, len(s.env.Msg.(*wire.PrePrepare).Offers))
	}
	if !slices.Equal(offers, []int{1, 1, 1, 1}) {
		t.Errorf("the unordered proposals have %v offers", offers)
	}
	for count, want := range map[int]bool{1: true, 10: false} {
		c := newClaim(t, "group f=1 proposals=100 named=1600", "advance 10ms", fmt.Sprint("signed r3 count=", count))
		if m := c.says(3, wire.KindPreorderRequest)[0].env.Msg.(*wire.PreorderRequest); m.Offered() != want {
			t.Errorf("a request of %d bytes is offered: %v", m.MostBytes(), m.Offered())
		}
	}
}

// A client cannot make its home offer more than that replica's part of the window. Further requests are preordered.
func TestBurstOfAClientStaysWithinTheWindow(t *testing.T) {
	t.Parallel()
	const named, requests = 1000, 8
	c := newClaim(t, fmt.Sprint("group f=1 proposals=100 named=", named), "advance 10ms", "drop")
	for range requests {
		c.do("signed r3 count=1")
		c.do("advance 2ms")
	}
	offered, last := 0, uint64(0)
	for _, s := range c.says(3, wire.KindPreorderRequest) {
		m := s.env.Msg.(*wire.PreorderRequest)
		if m.Seq > last && m.Offered() {
			offered += m.MostBytes()
		}
		last = max(last, m.Seq)
	}
	if part := 4 * named * 3 / 8; offered <= named || offered > part {
		t.Errorf("r3 offers %d bytes in %d requests, want over %d and at most %d", offered, last, named, part)
	}
}
