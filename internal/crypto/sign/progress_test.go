package sign

import (
	"slices"
	"testing"

	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// TestUselessMessages: votes and certificates of ordinals that the consumer does not look at are not verified, so that one which has
// fallen behind catches up. The first vote that is too far ahead is passed on: it tells the consumer that it is behind.
// All others are verified, forged ones included, and everything is as long as nobody says how far the consumer is.
func TestUselessMessages(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1, 0, Ed25519{}, nil)
	p := c.pool(t, 1, 1<<20)
	vote := func(ordinal uint64) wire.Vote { return wire.Vote{View: 1, Ordinal: ordinal, Proposal: wire.Digest{1}} }
	p.Offer(2, wire.Bounded, c.one(2, &wire.Prepare{Vote: vote(1 << 40)}).Raw)
	collect(t, p, 1)
	j := NewJudge(c.verifier(), c.n())
	j.SetNeeds(wire.Needs{Executed: 10, Ordered: 12, Farthest: 20})
	p.SetNeeds(wire.Needs{Executed: 10, Ordered: 12, Farthest: 20}) // a quarter of what it looks at is two ordinals
	for _, m := range []struct {
		msg  wire.Message
		used bool
	}{
		{&wire.Prepare{Vote: vote(10)}, false}, {&wire.Prepare{Vote: vote(11)}, true}, {&wire.Prepare{Vote: vote(20)}, true},
		{&wire.Prepare{Vote: vote(21)}, true}, {&wire.Commit{Vote: vote(22)}, false},
		{&wire.Commit{Vote: vote(3)}, false}, {&wire.Commit{Vote: vote(12)}, true},
		{&wire.Commit{Vote: vote(1 << 50)}, true}, {&wire.Commit{Vote: vote(1<<50 + 1)}, false},
		{&wire.Commit{Vote: vote(30)}, false},
		{c.certificate(12, 1, 2, 3), false}, {c.certificate(13, 1, 2, 3), true},
		{c.certificate(21, 1, 2, 3), false}, {c.proposal(3), true}, {c.proposal(20), true}, {c.proposal(99), false}, {c.status(3), true},
	} {
		from := c.one(1, m.msg)
		before := p.Stats()[0]
		p.Offer(1, wire.Bounded, from.Raw)
		wait.Until(t, "a verdict", func() bool {
			after := p.Stats()[0]
			return after.Accepted+after.Refused[Superseded] > before.Accepted+before.Refused[Superseded]
		})
		if used := p.Stats()[0].Accepted > before.Accepted; used != m.used {
			t.Errorf("%s %+v: taken %v, want %v", from.Kind, m.msg, used, m.used)
		}
		if _, why := j.Check(1, from); why != 0 && why != Superseded || (why == 0) != m.used {
			t.Errorf("%s %+v: a judge says %q, want it taken: %v", from.Kind, m.msg, why, m.used)
		}
		p.Take(nil, wire.Bounded, 1)
	}
	forged := append([]byte(nil), c.one(1, &wire.Commit{Vote: vote(15)}).Raw...)
	forged[len(forged)-1] ^= 1
	if e, err := c.limits.Decode(forged); err == nil {
		if _, why := j.Check(1, e); why != BadSignature {
			t.Error("a judge takes a forged vote")
		}
	}
	p.Offer(1, wire.Bounded, forged)
	wait.Until(t, "a forged vote refused", func() bool {
		s := p.Stats()[0]
		return s.Refused[BadSignature]+s.Refused[Malformed] == 1
	})
}

// TestMessagesBeyondTheWindowAreReported: of what a peer brings beyond the window, the consumer is given one message
// for each quarter of the window, of any kind, marked with the end of the window. What one peer brings hides nothing
// that another does.
func TestMessagesBeyondTheWindowAreReported(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1, 0, Ed25519{}, nil)
	p := c.pool(t, 1, 1<<20)
	p.SetNeeds(wire.Needs{Executed: 10, Ordered: 10, Farthest: 26})
	j := NewJudge(c.verifier(), c.n())
	j.SetNeeds(wire.Needs{Executed: 10, Ordered: 10, Farthest: 26})
	for _, x := range []struct {
		by       group.ID
		ordinals []uint64
		want     [][2]uint64 // ordinal and mark
	}{
		{1, []uint64{1 << 50, 27, 26}, [][2]uint64{{1 << 50, 26}, {26, 0}}},
		{2, []uint64{27, 28, 30, 31}, [][2]uint64{{27, 26}, {31, 26}}},
	} {
		var filtered [][2]uint64
		for _, ordinal := range x.ordinals {
			sent := c.one(1, c.proposal(ordinal))
			p.Offer(x.by, wire.Bounded, sent.Raw)
			if e := j.Filter(x.by, sent); e != nil {
				filtered = append(filtered, [2]uint64{ordinal, e.WindowEnd})
			}
			if sent.WindowEnd != 0 {
				t.Error("the judge has modified a shared envelope")
			}
		}
		if !slices.Equal(filtered, x.want) {
			t.Errorf("of %v from %s the judge passes on %v, want %v", x.ordinals, x.by, filtered, x.want)
		}
		var got [][2]uint64
		for _, e := range collect(t, p, len(x.want)) {
			got = append(got, [2]uint64{wire.OrdinalOf(e.Msg), e.WindowEnd})
		}
		if !slices.Equal(got, x.want) {
			t.Errorf("of %v from %s the consumer is given %v, want %v", x.ordinals, x.by, got, x.want)
		}
	}
}
