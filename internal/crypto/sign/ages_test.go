package sign

import (
	"testing"
	"time"

	"github.com/primebft/prime/internal/proto/wire"
)

// backdate makes the BOUNDED messages of replica 2 two hours older.
func (p *Pool) backdate() {
	l := &p.class[wire.Bounded-1].lanes[1]
	for k := l.head; k != l.tail; k++ {
		l.at(k).arrived = l.at(k).arrived.Add(-2 * time.Hour)
	}
}

func TestCatchUpBypassesOldBacklog(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1, 0, new(counting), func(*Membership) {})
	c.limits.Links = 1
	p := c.backlogged(wire.Bounded, 10)
	p.backdate()
	if votes, data := p.Ages(2); votes < time.Hour || data != 0 {
		t.Errorf("the ages are %v and %v", votes, data)
	}
	p.Offer(2, wire.Recon, c.one(2, &wire.Outline{To: 1, Links: make([]wire.Digest, 1)}).Raw)
	if got := position(t, p, wire.KindOutline); got != 0 {
		t.Errorf("an outline waits for %d votes", got)
	}
}

// One round clears more executed summaries than it could verify, and keeps the summary that is still needed.
func TestOldBacklogIsClearedCheaply(t *testing.T) {
	t.Parallel()
	const executed = 3 * voteQuantum
	c := newCluster(t, 1, 0, new(counting), func(*Membership) {})
	p := c.idlePool(c.verifier())
	p.Executed(wire.Vector{{Seq: executed}, {}, {}, {}})
	for k := range uint64(executed + 1) {
		m := &wire.Summary{Number: k + 1, Vector: wire.Vector{{Incarnation: 1, Seq: k + 1}, {}, {}, {}}}
		p.Offer(2, wire.Bounded, c.one(2, m).Raw)
	}
	p.backdate()
	p.Offer(3, wire.Recon, c.one(3, &wire.PreorderRequest{Seq: 1}).Raw)
	before := position(t, p, wire.KindPreorderRequest)
	if dropped := p.Stats()[1].Refused[Superseded]; before != 1 || dropped != executed {
		t.Errorf("a round passes %d summaries on and drops %d, want 1 and %d", before, dropped, executed)
	}
}
