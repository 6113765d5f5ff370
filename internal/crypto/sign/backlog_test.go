package sign

import (
	"math"
	"testing"

	"github.com/primebft/prime/internal/crypto/erasure"
	"github.com/primebft/prime/internal/proto/wire"
)

// position returns how many messages the pool hands over before the first one of a kind.
func position(t *testing.T, p *Pool, kind wire.Kind) (before int) {
	t.Helper()
	for p.serveOne() {
		for _, e := range p.Take(p.Take(nil, wire.Bounded, 1), wire.Recon, 1) {
			if e.Kind == kind {
				return before
			}
			before++
		}
	}
	t.Fatalf("no %s is handed over: %+v", kind, p.Stats())
	return 0
}

// backlogged returns a pool in which count votes of replica 2 wait in a class.
func (c *cluster) backlogged(class wire.Class, count int) *Pool {
	p := c.idlePool(c.verifier())
	for ordinal := range uint64(count) {
		p.Offer(2, class, c.one(2, &wire.Commit{Vote: wire.Vote{View: 1, Ordinal: ordinal + 1}}).Raw)
	}
	return p
}

// Catch-up messages overtake a long backlog, and keep their place in a shorter one.
func TestCatchUpBypassesLongBacklog(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1, 0, new(counting), func(*Membership) {})
	c.limits.Links = 1
	segment := &wire.Segment{To: 1, Ordinals: []wire.SegmentOrdinal{{Eligible: make(wire.Vector, c.n())}}}
	for e, class := range map[*wire.Envelope]wire.Class{
		c.one(2, c.status(3)): wire.Bounded,
		c.one(2, segment):     wire.Recon,
		c.one(2, &wire.Outline{To: 1, Links: make([]wire.Digest, 1)}): wire.Recon,
	} {
		for backlog, want := range map[int]int{longBacklog - 1: longBacklog - 1, longBacklog: 0} {
			p := c.backlogged(class, backlog)
			p.Offer(2, class, e.Raw)
			if got := position(t, p, e.Kind); got != want {
				t.Errorf("%s waits for %d of %d earlier messages, want %d", e.Kind, got, backlog, want)
			}
		}
	}
}

// A peer that floods its catch-up lane delays other messages by one quantum.
func TestCatchUpLaneStarvesNothing(t *testing.T) {
	t.Parallel()
	c, _ := signingClients(t)
	p := c.backlogged(wire.Bounded, longBacklog)
	for _, m := range c.statuses(100) {
		p.Offer(2, wire.Bounded, c.one(2, m).Raw)
	}
	if got, want := position(t, p, wire.KindCommit), quanta[catchUpLanes]; got != want {
		t.Errorf("a vote waits for %d STATUS messages, want %d", got, want)
	}
}

// Requests without client signatures are overtaken by votes and dropped when obsolete, like those with signatures.
func TestUnsignedRequestsYieldAndExpire(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1, 0, new(counting), func(*Membership) {})
	p := c.idlePool(c.verifier())
	p.Executed(wire.Vector{{}, {Seq: 4 + recentRequests}, {}, {}})
	for seq := range uint64(10) {
		p.Offer(2, wire.Bounded, c.one(2, &wire.PreorderRequest{Seq: seq + 1}).Raw)
	}
	p.Offer(2, wire.Bounded, c.one(2, &wire.Commit{Vote: wire.Vote{View: 1, Ordinal: 1}}).Raw)
	if got := position(t, p, wire.KindCommit); got != 0 {
		t.Errorf("a vote waits for %d requests", got)
	}
	if p.serveAll(); p.Stats()[1].Refused[Superseded] != 4 {
		t.Errorf("%+v, want 4 dropped requests", p.Stats()[1])
	}
}

// Requests that were executed long ago, and their fragments, are dropped without a verification.
func TestObsoleteRequestsAreNotVerified(t *testing.T) {
	t.Parallel()
	c, scheme := signingClients(t)
	code, err := erasure.New(c.keyring.Group())
	if err != nil {
		t.Fatal(err)
	}
	old, recent := c.one(2, c.fullRequest(4)), c.one(2, c.fullRequest(5))
	for name, test := range map[string]struct {
		e       *wire.Envelope
		dropped bool
	}{
		"old request":     {old, true},
		"recent request":  {recent, false},
		"largest number":  {c.one(2, &wire.PreorderRequest{Seq: math.MaxUint64}), false},
		"another origin":  {c.one(3, c.fullRequest(1)), false},
		"old fragment":    {c.one(1, &wire.Parts{List: []wire.Part{*code.Cut(old, 1)}}), true},
		"mixed fragments": {c.one(1, &wire.Parts{List: []wire.Part{*code.Cut(old, 1), *code.Cut(recent, 1)}}), false},
	} {
		p := c.idlePool(c.verifier())
		p.Executed(wire.Vector{{}, {Seq: 4 + recentRequests}, {Seq: 1}, {}})
		before := scheme.verified.Load()
		p.Offer(1, wire.Recon, test.e.Raw)
		p.serveAll()
		var want PeerStats
		if test.dropped {
			want.Refused[Superseded] = 1
		} else {
			want.Accepted = 1
		}
		p.Take(nil, wire.Recon, 1)
		if verified := scheme.verified.Load() - before; p.Stats()[0] != want || (verified == 0) != test.dropped {
			t.Errorf("%s: %+v after %d verifications, want %+v", name, p.Stats()[0], verified, want)
		}
	}
}
