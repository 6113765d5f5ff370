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
