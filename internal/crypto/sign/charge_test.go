package sign

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// idlePool returns a pool without workers. The test does their work with serveOne, so it is deterministic.
func (c *cluster) idlePool(v *Verifier) *Pool {
	p := NewPool(v, c.limits, c.n(), 1, 1<<30)
	p.Close()
	p.closed, p.oldAfter = false, time.Hour // see backdate
	return p
}

// serveOne does one turn of a worker, and reports whether anything was waiting.
func (p *Pool) serveOne() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	c, from := p.claim()
	if from != 0 {
		p.serve(p.verifier.newInspection(), c, from)
	}
	return from != 0
}

func (p *Pool) serveAll() {
	for p.serveOne() {
	}
}

// handled is how many frames of a peer have been accepted or refused.
func (p *Pool) handled(id group.ID) int {
	s := p.Stats()[id.Index()]
	for _, refused := range s.Refused {
		s.Accepted += refused
	}
	return int(s.Accepted)
}

// TestLanesAreChargedWhatTheyCost: r2 has votes waiting, each with a signature of its own, and r4 keeps its lane full
// of frames that are expensive without having a signature to verify. r4 must not get much more work done than r2. Each
// case states the least that its frame costs, in signature verifications.
func TestLanesAreChargedWhatTheyCost(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1, 0, Ed25519{}, func(m *Membership) { m.Plain = true })
	c.limits.Plain, c.limits.Lane, c.limits.SegmentBytes = true, 128, 256<<10
	c.limits.UpdateBytes, c.limits.RequestBytes, c.limits.RequestUpdates = 1<<18, 1<<18, 1024
	unsigned := func(m wire.Message) []byte {
		e := c.draft(4, m)
		e.Finish(wire.Proof{})
		return e.Raw
	}
	segment := func(ordinals, requests int, request *wire.PreorderRequest) []byte {
		m := &wire.Segment{To: uint64(ordinals)}
		for range ordinals {
			m.Ordinals = append(m.Ordinals, wire.SegmentOrdinal{Eligible: make(wire.Vector, 4),
				Requests: slices.Repeat([]wire.SegmentRequest{{Request: c.draft(4, request)}}, requests)})
		}
		return unsigned(m)
	}
	empty := segment(5, 460, &wire.PreorderRequest{Seq: 1})
	broken := bytes.Clone(empty)
	broken[len(broken)-3] = 0xff // the number of updates of the last request
	tiny := &wire.PreorderRequest{Seq: 1, Updates: slices.Repeat([]wire.Update{{Client: wire.ClientID{1}}}, 1024)}
	large := c.one(4, &wire.PreorderRequest{Seq: 1,
		Updates: []wire.Update{{Client: wire.ClientID{1}, Payload: make([]byte, 1<<18)}}})
	part := c.verifier().code.Cut(large, 4)
	evidence := &wire.Evidence{First: c.one(4, &wire.Parts{List: []wire.Part{*part}}), Second: large}

	var votes [][]byte
	for view := range uint64(200) {
		votes = append(votes, c.one(2, &wire.NewLeader{View: view + 1}).Raw)
	}
	for _, x := range []struct {
		name string
		raw  []byte
		cost int
		want Reason
	}{
		{"SEGMENT of 2,300 empty requests", empty, 25, 0},
		{"the same, malformed at its end", broken, 25, Malformed},
		{"SEGMENT of 5,120 empty updates", segment(5, 1, tiny), 12, 0},
		{"EVIDENCE that has 256 KiB erasure-coded", unsigned(evidence), 16, BadMember},
	} {
		p := c.idlePool(c.verifier())
		for _, raw := range votes {
			p.Offer(2, wire.Bounded, raw)
			p.Offer(4, wire.Bounded, x.raw)
		}
		for p.handled(2) < len(votes) {
			p.serveOne()
			p.Take(nil, wire.Bounded, 1)
		}
		if s := p.Stats()[3]; x.want == 0 && s.Accepted == 0 || x.want != 0 && s.Refused[x.want] == 0 {
			t.Fatalf("%s: %+v", x.name, s)
		}
		if work := p.handled(4) * x.cost; work > len(votes)+x.cost {
			t.Errorf("%s: r4 gets the work of %d verifications while r2 gets %d", x.name, work, len(votes))
		}
	}
}

// TestProposalsFitTheQuantum: an ordinary proposal whose rows are known does not put a correct leader into debt.
func TestProposalsFitTheQuantum(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 21, 0, Ed25519{}, nil)
	v, m := c.verifier(), c.proposal(1)
	for _, row := range m.Rows {
		v.Remember(row)
	}
	p := c.idlePool(v)
	p.Offer(1, wire.Timely, c.one(1, m).Raw)
	p.serveAll()
	if spent := quanta[0] - p.class[0].lanes[0].credit; p.Stats()[0].Accepted != 1 || spent > 4 {
		t.Errorf("a proposal of 64 replicas costs %d verifications: %+v", spent, p.Stats()[0])
	}
}
