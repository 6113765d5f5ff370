package order

import (
	"testing"
	"time"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// offersUpTo has the offers of r2 up to a number.
type offersUpTo uint64

func (last offersUpTo) Offer(origin group.ID, seq uint64) *wire.Envelope {
	if origin != 2 || seq > uint64(last) {
		return nil
	}
	return offer(origin, seq, 1)
}

// rowsOf has a row of every replica, each of which covers so many requests of r1.
func rowsOf(g group.Group, seq uint64) (rows wire.Rows) {
	v := make(wire.Vector, g.N())
	v[0] = vector(seq)[0]
	for id := range g.All().All() {
		rows = append(rows, signed(id, &wire.Summary{Number: 1 + seq, Time: 5, Vector: v}))
	}
	return rows
}

// TestPromptProposals: the interval after a proposal is shortened only for offers, in a small group at one site, with
// nothing in flight.
func TestPromptProposals(t *testing.T) {
	t.Parallel()
	const ms, start = time.Millisecond, clock.Instant(time.Hour)
	for name, c := range map[string]struct {
		f                 int
		interval          time.Duration
		ordered, executed bool
		preordered        uint64
		want              time.Duration
	}{
		"nothing in flight":    {1, 2 * ms, true, true, 0, ms},
		"13 replicas":          {4, 2 * ms, true, true, 0, ms},
		"16 replicas":          {5, 2 * ms, true, true, 0, 2 * ms},
		"a raised interval":    {1, 4 * ms, true, true, 0, 4 * ms},
		"between sites":        {1, 60 * ms, true, true, 0, 60 * ms},
		"not executed":         {1, 2 * ms, true, false, 0, 2 * ms},
		"not ordered":          {1, 2 * ms, false, false, 0, clock.Patience},
		"a preordered request": {1, 2 * ms, true, true, 1, 2 * ms},
	} {
		g := group.MustNew(c.f, 0)
		s := New(1, Config{Self: 1, Group: g, OrdinalWindow: 4, Ahead: 8, InFlight: 8, NamedBytes: 1 << 20,
			OwnNamedBytes: 1 << 20, Propose: c.interval, Patience: clock.Patience})
		var out effect.Output
		s.Advance(start, rowsOf(g, 0), 1, offersUpTo(1), &out)
		first := signed(1, out.Sends[0].Msg)
		s.OnPrePrepare(start, first, &out)
		if c.ordered {
			for id := range g.Others(1).All() {
				s.OnCommit(start, signed(id, &wire.Commit{Vote: wire.Vote{View: 1, Ordinal: 1, Proposal: first.Digest}}), &out)
			}
		}
		if s.Advance(start, rowsOf(g, 0), 1, offersUpTo(1), &out); c.executed {
			s.MarkExecuted()
		}
		proposes := func(at clock.Instant) bool {
			var out effect.Output
			s.Advance(at, rowsOf(g, c.preordered), 2, offersUpTo(2), &out)
			return len(out.Sends) == 1 && out.Sends[0].Msg.Kind() == wire.KindPrePrepare
		}
		if due := start.Add(c.want); proposes(due-1) || s.Deadline() != due || !proposes(due) {
			t.Errorf("%s: the second proposal is not made after %v", name, c.want)
		}
	}
}

// TestProposalsTakeTurns: a replica forwards and prepares a window of proposals at the cluster's rate, unless a peer
// has prepared them.
func TestProposalsTakeTurns(t *testing.T) {
	t.Parallel()
	const ms, start = time.Millisecond, clock.Instant(time.Hour)
	g := group.MustNew(1, 0)
	s := New(1, Config{Self: 2, Group: g, OrdinalWindow: 32, Ahead: 64, InFlight: 8, Spacing: 9 * ms})
	var out effect.Output
	var votes []wire.Vote
	for o := uint64(1); o <= 40; o++ {
		p := signed(1, &wire.PrePrepare{View: 1, Ordinal: o, Base: make(wire.Vector, 4), Rows: make(wire.Rows, 4)})
		s.OnPrePrepare(start, p, &out)
		votes = append(votes, s.voteFor(p))
	}
	expect := func(at time.Duration, want int) {
		t.Helper()
		s.Advance(start.Add(at), make(wire.Rows, 4), 0, offersUpTo(0), &out)
		flooded := 0
		for _, send := range out.Sends {
			if send.Signed != nil {
				flooded++
			}
		}
		paced, _ := s.Paced()
		if flooded != want || len(out.Sends) != 2*want || paced != uint64(want) || s.Deadline() != start.Add(at+8*ms) {
			t.Fatalf("at %v: %d turns, %d proposals flooded and %d prepared, want %d; next turn at %v",
				at, paced, flooded, len(out.Sends)-flooded, want, s.Deadline().Sub(start))
		}
	}
	expect(0, 10)
	expect(8*ms, 11)
	for _, vote := range votes[:30] {
		s.OnPrepare(start.Add(9*ms), signed(3, &wire.Prepare{Vote: vote}), &out)
	}
	expect(9*ms, 30)
}

func TestLeaderKeepsTheRateWhateverItsTimers(t *testing.T) {
	t.Parallel()
	const start, spacing = clock.Instant(time.Hour), 50 * time.Millisecond
	g := group.MustNew(1, 0)
	s := New(1, Config{Self: 1, Group: g, OrdinalWindow: 4, Ahead: 8, InFlight: 8, Spacing: spacing})
	var out effect.Output
	s.Advance(start, rowsOf(g, 1), 1, offersUpTo(0), &out)
	s.Advance(start+1, rowsOf(g, 2), 2, offersUpTo(0), &out)
	if len(out.Sends) != 1 || s.Deadline() != start.Add(spacing) {
		t.Errorf("%d proposals, and the next after %v", len(out.Sends), s.Deadline().Sub(start))
	}
}

// TestOffersKeepTheRate: a leader inlines an origin's requests at half of its rates, and a receiver allows little more.
func TestOffersKeepTheRate(t *testing.T) {
	t.Parallel()
	const ms, start = time.Millisecond, clock.Instant(time.Hour)
	g := group.MustNew(1, 0)
	cfg := Config{Self: 1, Group: g, OrdinalWindow: 4, Ahead: 8, InFlight: 16, NamedBytes: 1 << 20,
		OwnNamedBytes: 1 << 20, Rates: wire.OriginRates{Updates: 1000}} // a small offer takes 2 × 8 ms
	leader := New(1, cfg)
	var proposals, votes effect.Output
	leader.Advance(start, rowsOf(g, 0), 1, offersUpTo(9), &proposals)
	for i, now := range []clock.Instant{start.Add(143 * ms), start.Add(144 * ms)} {
		if leader.Advance(now, rowsOf(g, 0), 1, offersUpTo(10), &proposals); len(proposals.Sends) != i+1 {
			t.Fatalf("%d proposals after %v", len(proposals.Sends), now.Sub(start))
		}
	}
	cfg.Self = 3
	s := New(1, cfg)
	for _, send := range proposals.Sends {
		s.OnPrePrepare(start, signed(1, send.Msg), &votes)
	}
	s.Advance(start, rowsOf(g, 0), 1, offersUpTo(0), &votes)
	if len(votes.Sends) != 1 || s.Deadline() != start.Add(128*ms) {
		t.Errorf("%d PREPAREs, and the next after %v", len(votes.Sends), s.Deadline().Sub(start))
	}
}
