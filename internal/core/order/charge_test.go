package order

import (
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// TestInlinedWorkIsCharged has a leader inline two of its own requests at once.
func TestInlinedWorkIsCharged(t *testing.T) {
	t.Parallel()
	const ms, start = time.Millisecond, clock.Instant(time.Hour)
	g := group.MustNew(1, 0)
	for name, c := range map[string]struct {
		updates int
		rates   wire.OriginRates
		share   clock.Share
		second  clock.Instant
	}{
		"signatures":          {9, wire.OriginRates{Updates: 1000}, clock.Share{}, start.Add(128 * ms)},
		"too many signatures": {wire.MostChecks + 1, wire.OriginRates{}, clock.Share{}, clock.Never},
		"the application":     {30, wire.OriginRates{}, clock.Share{Interval: ms, Burst: 10}, start.Add(20 * ms)},
	} {
		s := New(1, Config{Self: 3, Group: g, OrdinalWindow: 4, Ahead: 8, InFlight: 16, NamedBytes: 1 << 20,
			Rates: c.rates, CountChecks: true})
		s.Ration(start, c.share)
		var out effect.Output
		for seq := range uint64(2) {
			request := &wire.PreorderRequest{Seq: seq + 1, NotBefore: 1,
				Updates: slices.Repeat([]wire.Update{{Client: wire.ClientID{1}, Sig: wire.Signature{1}}}, c.updates)}
			s.OnPrePrepare(start, signed(1, &wire.PrePrepare{View: 1, Ordinal: seq + 1, Base: vector(seq),
				Rows: rowsOf(g, 0), Offers: []*wire.Envelope{signed(1, request)}}), &out)
		}
		s.Advance(start, rowsOf(g, 0), 1, offersUpTo(0), &out)
		if paced, _ := s.Paced(); paced != 1 || s.Deadline() != c.second {
			t.Errorf("%s: %d proposals have had their turn, and the next is at %v", name, paced, s.Deadline())
		}
	}
}

// TestLeaderStaysWellWithinTheRation: a leader stops inlining long before its peers would delay their PREPAREs.
func TestLeaderStaysWellWithinTheRation(t *testing.T) {
	t.Parallel()
	const start = clock.Instant(time.Hour)
	s := New(1, Config{Self: 1, Group: group.MustNew(1, 0)})
	s.Ration(start, clock.Share{Interval: time.Millisecond, Burst: 80})
	s.chargeOffers(start, []*wire.Envelope{signed(2, &wire.PreorderRequest{Updates: make([]wire.Update, 11)})})
	if s.withinRate(start) != group.SetOf(1, 3, 4) || !s.withinRate(start.Add(2*time.Millisecond)).Has(2) {
		t.Errorf("the leader inlines the requests of %v", s.withinRate(start))
	}
}
