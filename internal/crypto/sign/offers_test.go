package sign

import (
	"testing"

	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// offer is an offer of so many updates.
func (c *cluster) offer(from group.ID, updates int, alter ...func(*wire.PreorderRequest)) *wire.Envelope {
	m := &wire.PreorderRequest{Seq: 1, NotBefore: 5}
	for i := range updates {
		m.Updates = append(m.Updates, c.update(testKey(1000+uint64(from)), uint64(i+1)))
	}
	for _, f := range alter {
		f(m)
	}
	return c.one(from, m)
}

// naming is a proposal with offers and two CLOCKs.
func (c *cluster) naming(offers ...*wire.Envelope) *wire.PrePrepare {
	m := c.proposal(1)
	m.Offers, m.Clocks = offers, []*wire.Envelope{c.one(2, &wire.Clock{Time: 6}), c.one(4, &wire.Clock{Time: 7})}
	return m
}

// TestWhatProposalsBringIsVerified: a leader can make up no offer, no CLOCK and no update of a client, wherever its
// proposal travels. Only in a commit certificate are client signatures skipped: correct voters have verified them.
func TestWhatProposalsBringIsVerified(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1, 0, Ed25519{}, func(m *Membership) { m.ClientAuth = true })
	c.limits.RequestUpdates = 2 * partsAtOnce
	first, second := c.offer(2, partsAtOnce+1), c.offer(3, 2)
	spoilt := func(from group.ID, updates, which int) *wire.Envelope {
		return c.offer(from, updates, func(m *wire.PreorderRequest) { m.Updates[which].Payload = []byte("close it") })
	}
	badClient := c.verifier().Verify(spoilt(3, 2, 1))
	if badClient == nil {
		t.Fatal("an offer with an altered update is accepted")
	}
	late := c.naming(first)
	late.Clocks[1] = stolen(c.one(4, &wire.Clock{Time: 1 << 60}), late.Clocks[1])
	other := c.one(1, c.proposal(1))
	for name, x := range map[string]struct {
		m    *wire.PrePrepare
		want error
	}{
		"all genuine":                    {c.naming(first, second), nil},
		"a forged offer":                 {c.naming(first, stolen(second, c.offer(3, 1))), BadMember},
		"a forged CLOCK":                 {late, BadMember},
		"the last update of the first":   {c.naming(spoilt(2, partsAtOnce+1, partsAtOnce), second), badClient},
		"the first update of the last":   {c.naming(first, spoilt(3, 2, 0)), badClient},
		"an update after an empty offer": {c.naming(first, c.offer(4, 0), spoilt(3, 2, 1)), badClient},
	} {
		p := c.one(1, x.m)
		proof := &wire.Certificate{PrePrepare: p}
		for by := group.ID(2); by <= 4; by++ {
			proof.Commits = append(proof.Commits, c.one(by, c.commit(p)))
		}
		committed := x.want
		if committed == badClient {
			committed = nil
		}
		c.checkVerdicts(t, map[string]verdict{
			name:                       {p, x.want},
			name + " in a CERTIFICATE": {c.one(4, proof), committed},
			name + " in EVIDENCE":      {c.one(4, &wire.Evidence{First: other, Second: p}), x.want},
		})
	}
}
