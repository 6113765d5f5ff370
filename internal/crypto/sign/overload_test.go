package sign

import (
	"math"
	"slices"
	"testing"

	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// signingClients returns a cluster whose clients sign, and its scheme, which counts verifications.
func signingClients(t *testing.T) (*cluster, *counting) {
	scheme := new(counting)
	return newCluster(t, 1, 0, scheme, func(m *Membership) { m.ClientAuth = true }), scheme
}

// fullRequest has 64 updates that no other request has.
func (c *cluster) fullRequest(seq uint64) *wire.PreorderRequest {
	m, key := &wire.PreorderRequest{Seq: seq}, testKey(2000)
	for i := range uint64(64) {
		m.Updates = append(m.Updates, c.update(key, 64*seq+i))
	}
	return m
}

// TestVotesOvertakeRequests: a vote waits for one slice of the requests that its sender sent before it, not for all.
func TestVotesOvertakeRequests(t *testing.T) {
	t.Parallel()
	c, scheme := signingClients(t)
	p := c.idlePool(c.verifier())
	for seq := range uint64(3) {
		p.Offer(2, wire.Bounded, c.one(2, c.fullRequest(seq+1)).Raw)
	}
	p.serveOne()
	p.Offer(2, wire.Bounded, c.one(2, c.commit(c.one(1, c.proposal(1)))).Raw)
	p.serveOne()
	if got := p.Take(nil, wire.Bounded, 9); len(got) != 1 || got[0].Kind != wire.KindCommit {
		t.Fatalf("%d messages are ready after %d verifications, want the COMMIT", len(got), scheme.verified.Load())
	}
	// Verified requests keep their order, and are not starved by other messages.
	for _, e := range c.sign(2, c.statuses(8)...) {
		p.Offer(2, wire.Bounded, e.Raw)
	}
	p.serveAll()
	var seqs []uint64
	for range 6 {
		if m, ok := p.Take(nil, wire.Bounded, 1)[0].Msg.(*wire.PreorderRequest); ok {
			seqs = append(seqs, m.Seq)
		}
	}
	if !slices.Equal(seqs, []uint64{1, 2, 3}) {
		t.Errorf("the next six messages have requests %v", seqs)
	}
}

// TestCopiesOfRequestAreVerifiedOnce: copies that other peers bring, at the same time or later, share the
// verifications of the first, although the cache of single updates has forgotten them.
func TestCopiesOfRequestAreVerifiedOnce(t *testing.T) {
	t.Parallel()
	c, scheme := signingClients(t)
	v, raw := c.verifier(), c.one(2, c.fullRequest(1)).Raw
	p := c.idlePool(v)
	p.Offer(2, wire.Bounded, raw)
	p.Offer(3, wire.Recon, raw)
	for p.serveOne() {
		v.updates = updates{}
	}
	if err := v.Verify(c.decode(raw)); err != nil || p.Stats()[1].Accepted+p.Stats()[2].Accepted != 2 {
		t.Fatal(err, p.Stats())
	}
	if got := scheme.verified.Load(); got != 1+64 {
		t.Errorf("%d verifications for three copies of a request with 64 updates", got)
	}

	c, scheme = signingClients(t)
	p = c.pool(t, 4, 1<<20)
	for id := range c.keyring.Group().All().All() {
		p.Offer(id, wire.Recon, raw)
	}
	if collect(t, p, 4); scheme.verified.Load() != 1+64 {
		t.Errorf("%d verifications for four copies that are checked in parallel", scheme.verified.Load())
	}
}

// TestProgressBelongsToOneRequest: a forged update is refused in every copy, and in a request that takes the slot of
// a verified or certified one while that is being checked.
func TestProgressBelongsToOneRequest(t *testing.T) {
	t.Parallel()
	c, _ := signingClients(t)
	good := c.one(2, c.fullRequest(1))
	for _, seq := range []uint64{1, 1 + requestsPerOrigin} {
		m := c.fullRequest(1)
		m.Seq, m.Updates[20].Payload = seq, []byte("forged")
		v, forged := c.verifier(), c.one(2, m)
		p := c.idlePool(v)
		p.Offer(2, wire.Bounded, good.Raw)
		p.Offer(3, wire.Bounded, forged.Raw)
		p.Offer(4, wire.Recon, forged.Raw)
		p.serveAll()
		v.Certified(wire.PreorderID{Origin: 2, Position: wire.Position{Seq: 1}}, good.Digest)
		s := p.Stats()
		if s[1].Accepted != 1 || s[2].Refused[BadUpdate] != 1 || s[3].Refused[BadUpdate] != 1 || v.Verify(forged) == nil {
			t.Errorf("number %d: %+v", seq, s)
		}
	}
}

// TestOldRequestsDisplaceNothing: the verifier remembers one request per slot and origin, and a replayed one does not
// make it forget a newer one.
func TestOldRequestsDisplaceNothing(t *testing.T) {
	t.Parallel()
	c, _ := signingClients(t)
	v, old, digest := c.verifier(), &wire.Digest{1}, &wire.Digest{2}
	v.progressOf(2, 1, old)
	newer := v.progressOf(2, 1+requestsPerOrigin, digest)
	v.progressOf(3, 1+2*requestsPerOrigin, old)
	if v.progressOf(2, 1, old) != nil || v.progressOf(2, 1+requestsPerOrigin, digest) != newer {
		t.Error("the older request is remembered")
	}
}

// TestCertifiedRequestsAreNotVerified: verification of a request stops when the request is certified. Its updates are
// still examined, in every copy.
func TestCertifiedRequestsAreNotVerified(t *testing.T) {
	t.Parallel()
	c, scheme := signingClients(t)
	v, request, examined := c.verifier(), c.one(2, c.fullRequest(1)), 0
	v.Examine(func(*wire.Update) int { examined++; return 0 })
	p := c.idlePool(v)
	p.Offer(2, wire.Bounded, request.Raw)
	p.serveOne()
	v.Certified(wire.PreorderID{Origin: group.ID(2), Position: wire.Position{Seq: 1}}, request.Digest)
	p.Offer(3, wire.Recon, request.Raw)
	p.serveAll()
	if got := scheme.verified.Load(); got != slice || examined != 2*64 {
		t.Errorf("%d verifications, want the first slice; %d updates examined, want both copies", got, examined)
	}
}

// TestOffersAreNotExamined: replicas that relay a proposal do not pay for invalid certificates in its offers.
func TestOffersAreNotExamined(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1, 0, Ed25519{}, nil)
	v, offer := c.verifier(), c.request(1)
	offer.NotBefore = 1
	v.Examine(func(*wire.Update) int { t.Error("an update of an offer is examined"); return 0 })
	if err := v.Verify(c.one(2, offer)); err != nil {
		t.Fatal(err)
	}
}

// TestOriginCannotDisplaceCertificate: an origin first fills the slot with the largest number, and then sends a second
// request with the number of its certified one. The certified one is still not verified.
func TestOriginCannotDisplaceCertificate(t *testing.T) {
	t.Parallel()
	c, scheme := signingClients(t)
	v, request := c.verifier(), c.one(2, c.fullRequest(requestsPerOrigin-1))
	for _, seq := range []uint64{math.MaxUint64, requestsPerOrigin - 1} {
		if err := v.Verify(c.one(2, &wire.PreorderRequest{Seq: seq})); err != nil {
			t.Fatal(err)
		}
		if seq == math.MaxUint64 {
			v.Certified(wire.PreorderID{Origin: 2, Position: wire.Position{Seq: requestsPerOrigin - 1}}, request.Digest)
		}
	}
	if err := v.Verify(request); err != nil || scheme.verified.Load() != 3 {
		t.Errorf("%d verifications, want those of the origin's three signatures: %v", scheme.verified.Load(), err)
	}
}

// TestLeaderHasQuantumForProposals checks how much of a peer's TIMELY messages is verified in a round while requests
// wait: more of the leader's, whose proposals hold a summary of every replica, but still a bounded amount.
func TestLeaderHasQuantumForProposals(t *testing.T) {
	t.Parallel()
	for leader, want := range map[group.ID]int{1: leaderQuantum * 4, 2: quanta[0]} {
		c, _ := signingClients(t)
		p := c.idlePool(c.verifier())
		p.SetNeeds(wire.Needs{Leader: leader})
		p.nextRound()
		p.Offer(3, wire.Bounded, c.one(3, c.fullRequest(1)).Raw)
		for seq := range uint64(100) {
			p.Offer(1, wire.Timely, c.one(1, &wire.Ping{View: 1, Seq: seq + 1}).Raw)
		}
		for p.class[requestLanes].lanes[2].next == 0 {
			p.serveOne()
		}
		if got := len(p.Take(nil, wire.Timely, 100)); got != want {
			t.Errorf("with leader %s, %d messages of r1 are verified before a request, want %d", leader, got, want)
		}
	}
}

// While requests wait, a round verifies three times as many of a peer's votes as signatures of its clients.
func TestVotesGetMoreThanRequests(t *testing.T) {
	t.Parallel()
	c, _ := signingClients(t)
	p := c.idlePool(c.verifier())
	p.nextRound()
	p.Offer(3, wire.Bounded, c.one(3, c.fullRequest(1)).Raw)
	for ordinal := range uint64(100) {
		p.Offer(3, wire.Bounded, c.one(3, &wire.Commit{Vote: wire.Vote{View: 1, Ordinal: ordinal + 1}}).Raw)
	}
	for p.class[requestLanes].lanes[2].next == 0 {
		p.serveOne()
	}
	if got, want := len(p.Take(nil, wire.Bounded, 100)), 3*quanta[requestLanes]; got != want {
		t.Errorf("%d votes are verified before a request, want %d", got, want)
	}
}
