package core_test

import (
	"testing"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// r3 proves a replica faulty, and its EVIDENCE is lost. It forwards further evidence only against the leader, and
// only once per retransmission interval.
func TestEvidenceAgainstLeaderIsForwardedAgain(t *testing.T) {
	t.Parallel()
	c := newClaim(t, "group f=1 retransmit=200ms", "drop")
	equivocate := func(ordinal uint64, want int) {
		t.Helper()
		other := c.proposal(1, ordinal)
		other.Rows[0] = c.sign(1, c.summary(1, 0))
		c.tell(1, c.proposal(1, ordinal))
		c.tell(1, other)
		c.tell(4, c.summary(2*ordinal, 2))
		c.tell(4, c.summary(2*ordinal+1, 1))
		if got := len(c.says(3, wire.KindEvidence)); got != want {
			t.Errorf("%d EVIDENCE messages after ordinal %d, want %d", got, ordinal, want)
		}
	}
	equivocate(1, 2)
	equivocate(2, 2)
	c.do("advance 200ms")
	equivocate(3, 3)
}

// r6 and r7 are Byzantine. r7 sends one request to r1 to r4 and another to r5, and both acknowledge the first only to
// r1 to r3. r4 holds the ordered request, so it gets no fragments, and needs r5's acknowledgement to preorder it.
func TestLosingRequestDoesNotStallHolder(t *testing.T) {
	t.Parallel()
	c := newClaim(t, "group f=2", "drop type=STATUS", "drop from=(r6,r7) to=(r4,r5)")
	request := func(text string) *wire.Envelope {
		return c.sign(7, &wire.PreorderRequest{Seq: 1, Updates: []wire.Update{update(text)}})
	}
	for _, id := range []group.ID{1, 2, 3, 4, 6, 7} {
		c.step(id, core.Input{Message: request("a1")})
	}
	c.step(5, core.Input{Message: request("b1")})
	c.do("advance 15ms")
	for i, r := range c.machines[:5] {
		if executed, _, _ := r.Progress(); executed != 1 {
			t.Errorf("r%d has executed %d ordinals, want 1", i+1, executed)
		}
	}
}
