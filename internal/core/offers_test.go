package core_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/wal"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// tell gives r3 a message of another replica at once, and then its own answers. After a line "drop" it hears no more.
func (c *claim) tell(from group.ID, m wire.Message) *wire.Envelope {
	env := c.sign(from, m)
	c.step(3, core.Input{Message: env})
	c.advance(c.now)
	return env
}

// commit tells r3 the COMMITs of some for a proposal.
func (c *claim) commit(p *wire.Envelope, by ...group.ID) {
	for _, id := range by {
		c.tell(id, &wire.Commit{Vote: c.votes(p)})
	}
}

// preorder tells r3 the first request of an origin, and the acknowledgements of r1 and r2.
func (c *claim) preorder(origin group.ID, text string) {
	e := c.tell(origin, &wire.PreorderRequest{Seq: 1, Updates: []wire.Update{update(text)}})
	id := wire.PreorderID{Origin: origin, Position: wire.Position{Incarnation: 1, Seq: 1}}
	for _, by := range []group.ID{1, 2} {
		c.tell(by, &wire.PreorderAck{Incarnations: c.membership(), Parts: []wire.AckPart{{ID: id, Digest: e.Digest}}})
	}
	c.advance(c.now + millis(2))
}

// wall is what all calendars say.
func (c *claim) wall() int64 { return c.configs[0].Wall + int64(c.now) }

// offer is an offer that a proposal of the present time may name.
func (c *claim) offer(origin group.ID, seq uint64, updates ...wire.Update) *wire.Envelope {
	return c.sign(origin, &wire.PreorderRequest{Seq: seq, Updates: updates, NotBefore: c.wall()})
}

// naming is a proposal of view 1 with offers, and with CLOCKs of the present time.
func (c *claim) naming(ordinal uint64, offers ...*wire.Envelope) *wire.PrePrepare {
	m := c.proposal(1, ordinal)
	m.Offers = offers
	for _, id := range []group.ID{2, 4} {
		m.Clocks = append(m.Clocks, c.sign(id, &wire.Clock{Time: c.wall()}))
	}
	return m
}

// prepares is the ordinals for which r3 has sent a PREPARE.
func (c *claim) prepares() (ordinals []uint64) {
	for _, s := range c.says(3, wire.KindPrepare) {
		ordinals = append(ordinals, s.env.Msg.(*wire.Prepare).Ordinal)
	}
	return slices.Compact(ordinals)
}

// count is how many messages of a kind were sent.
func (c *claim) count(kind wire.Kind) (n int) {
	for _, s := range c.said {
		if s.env.Kind == kind {
			n++
		}
	}
	return n
}

func TestOfferTakesFourWays(t *testing.T) {
	t.Parallel()
	c := newClaim(t, "group f=1 judged"+quietly, "advance 10ms", "submit r2 a")
	c.expect(c.do("advance 3s"), "14ms r1: deliver 1: a(r2)", "14ms r2: deliver 1: a(r2)", "14ms r3: deliver 1: a(r2)",
		"14ms r4: deliver 1: a(r2)", "not", "released", "deliver 2", "suspected")
	if sent := c.says(2, wire.KindPreorderRequest); len(sent) != 1 || sent[0].to != group.SetOf(1, 2) {
		t.Errorf("the offer is sent as %v", sent)
	}
	if acks := c.count(wire.KindPreorderAck); acks > 0 {
		t.Errorf("%d PO-ACKs are sent", acks)
	}
}

// TestOffersAreReleased: the leader has no CLOCKs, and so names nothing. The offer leaves at 10 ms.
func TestOffersAreReleased(t *testing.T) {
	t.Parallel()
	large := "submit r2"
	for i := range 6 {
		large += fmt.Sprintf(" %c%s", 'b'+i, strings.Repeat("x", 90))
	}
	for name, x := range map[string]struct{ line, at string }{
		"after the wait":          {"advance 0s", "14ms"},
		"when the view ends":      {"vote view=2 from=(r1,r3,r4)", "12ms"},
		"before a larger request": {large, "11ms"},
	} {
		c := newClaim(t, "group f=1 named=2000 judged"+quietly, "drop type=CLOCK", "advance 10ms", "submit r2 a")
		c.expect(c.do("advance 1ms"), "not", "released")
		if acks := c.count(wire.KindPreorderAck); acks > 0 {
			t.Errorf("%s: %d PO-ACKs are sent for what is withheld", name, acks)
		}
		c.expect(c.do(x.line)+c.do("advance 30ms"), x.at+" r2: released origin=r2 seq=1 peer=r1", "r3: deliver 1: a(r2)",
			"not", "seq=2 peer")
	}
}

// TestNameBeatsWhatIsBound: the content of a number is the offer that made it eligible, although a quorum has
// acknowledged another request. The two convict their origin.
func TestNameBeatsWhatIsBound(t *testing.T) {
	t.Parallel()
	c := newClaim(t, "group f=1", "drop")
	c.preorder(4, "x")
	named := c.offer(4, 1, update("y"))
	c.commit(c.tell(1, c.naming(1, named)), 1, 2, 4)
	c.expect(c.log.String(), "r3: preordered origin=r4 seq=1", "r3: deliver 1: y(r4)\n", "r3: blacklisted peer=r4")
	if len(c.prepares()) != 1 {
		t.Error("r3 does not vote for the name, because of what it has acknowledged")
	}
	id := wire.PreorderID{Origin: 4, Position: wire.Position{Incarnation: 1, Seq: 1}}
	c.tell(2, &wire.Fetch{Wants: []wire.Want{{ID: id}}})
	if !slices.ContainsFunc(c.said, func(s said) bool { return s.by == 3 && s.env.Digest == named.Digest }) {
		t.Error("who asks for the number does not get the offer")
	}
}

// TestEveryNameHasToCount: a proposal gets no PREPARE if one of its offers makes nothing eligible.
func TestEveryNameHasToCount(t *testing.T) {
	t.Parallel()
	for name, x := range map[string]struct {
		seq      uint64
		later    int64
		prepares int
	}{"the next": {1, 0, 1}, "in a gap": {2, 0, 0}, "before its time": {1, 1, 0}} {
		c := newClaim(t, "group f=1", "drop")
		second := c.sign(4, &wire.PreorderRequest{Seq: x.seq, NotBefore: c.wall() + x.later})
		if c.tell(1, c.naming(1, c.offer(2, 1), second)); len(c.prepares()) != x.prepares {
			t.Errorf("%s: r3 prepares %v", name, c.prepares())
		}
	}
}

// TestNewClientAfterIdleMinutes: clients number by their clocks, and the last rows are older than a number may be
// ahead. CLOCKs bring the time.
func TestNewClientAfterIdleMinutes(t *testing.T) {
	t.Parallel()
	c := newClaim(t, "group f=1 retransmit=10s"+quietly, "advance 10ms", "submit r2 a", "advance 11m")
	text := fmt.Sprintf("b%d", c.wall()/1000)
	c.expect(c.do("submit r3 "+text)+c.do("advance 4ms"), "r4: deliver 2: "+text+"(r3)", "not", "refused", "released")
}

// TestUpdatesThatNeedFreshTime: a lying origin can have its offer ordered at an old time. So a decision that ends the
// epoch, and an update too far ahead, count for nothing there, and correct replicas neither offer nor name them.
func TestUpdatesThatNeedFreshTime(t *testing.T) {
	t.Parallel()
	start := func(line string) *claim {
		c := newClaim(t, "group f=1"+quietly, line)
		for _, r := range c.machines {
			r.Meant(func(payload []byte) bool { return string(payload) == "end" })
		}
		return c
	}
	c := start("drop")
	far := update(fmt.Sprintf("f%d", (c.wall()+int64(11*time.Minute))/1000))
	c.commit(c.tell(1, c.naming(1, c.offer(4, 1, update("end"), far, update("a")))), 1, 2, 4)
	c.expect(c.log.String(), "r3: deliver 1: a(r4)\n", "not", "refused")

	for text, want := range map[string]int{"a": 1, "end": 0} {
		c := start("advance 10ms")
		c.inject(4, group.SetOf(1), &wire.PreorderRequest{Seq: 1, Updates: []wire.Update{update(text)}, NotBefore: 1})
		if c.do("advance 2ms"); len(c.says(1, wire.KindPrePrepare)) != want {
			t.Errorf("for an offer of %s the leader makes %d proposals", text, len(c.says(1, wire.KindPrePrepare)))
		}
	}

	// This one is too far ahead of the time of an offer, and not of the clocks.
	near := fmt.Sprintf("f%d", (c.wall()+int64(10*time.Minute-time.Second))/1000)
	for text, want := range map[string]bool{"a": true, "end": false, near: false} {
		c := start("advance 10ms")
		c.expect(c.do("submit r2 "+text)+c.do("advance 10ms"), "r3: deliver 1: "+text+"(r2)")
		if got := c.says(2, wire.KindPreorderRequest)[0].env.Msg.(*wire.PreorderRequest).Offered(); got != want {
			t.Errorf("%s is offered: %v", text, got)
		}
	}
}

// TestWaitingOfferIsExaminedOnce: an offer with a future time waits at the leader, and must not slow its steps.
func TestWaitingOfferIsExaminedOnce(t *testing.T) {
	t.Parallel()
	c, examined := newClaim(t, "group f=1"+quietly, "advance 10ms"), 0
	for _, r := range c.machines {
		r.Meant(func(payload []byte) bool {
			if string(payload) == "waits" {
				examined++
			}
			return false
		})
	}
	c.inject(4, group.SetOf(1),
		&wire.PreorderRequest{Seq: 1, Updates: []wire.Update{update("waits")}, NotBefore: c.wall() + int64(time.Hour)})
	if c.expect(c.do("submit r2 a")+c.do("advance 10ms"), "r3: deliver 1: a(r2)"); examined != 1 {
		t.Errorf("the offer was examined %d times, want once", examined)
	}
}

// TestRoomForOffers: of three full proposals the third waits, until the first is ordered or f+1 have committed to it.
func TestRoomForOffers(t *testing.T) {
	t.Parallel()
	for name, x := range map[string]struct {
		which int
		by    []group.ID
		want  int
	}{
		"f COMMITs":            {2, []group.ID{1}, 2},
		"f+1 COMMITs":          {2, []group.ID{1, 2}, 3},
		"the first is ordered": {0, []group.ID{1, 2, 4}, 3},
	} {
		c := newClaim(t, "group f=1")
		c = newClaim(t, fmt.Sprintf("group f=1 named=%d", len(c.offer(4, 1).Raw)), "drop")
		var proposals []*wire.Envelope
		for o := uint64(1); o <= 3; o++ {
			m := c.naming(o, c.offer(4, o))
			m.Base[3] = c.summary(1, o-1).Vector[3]
			proposals = append(proposals, c.tell(1, m))
		}
		if c.commit(proposals[x.which], x.by...); len(c.prepares()) != x.want {
			t.Errorf("%s: r3 prepares %v", name, c.prepares())
		}
	}
}

// TestLargeProposalIsAskedFor: nobody floods it. Who sees votes for it asks the voters, and again if question or answer
// is lost. No STATUS helps here.
func TestLargeProposalIsAskedFor(t *testing.T) {
	t.Parallel()
	for _, lost := range []string{"ABSTAIN", "RECALL", "PRE-PREPARE to=r4"} { // of the first there is none
		always := []string{"drop type=STATUS", "drop type=PRE-PREPARE from=r1 to=r4"}
		c := newClaim(t, "group f=1 flood=1"+quietly, always[0], always[1], "drop type="+lost, "advance 10ms",
			"submit r2 a")
		log := c.do("advance 20ms")
		if got := delivered(log, "r4") != ""; got != (lost == "ABSTAIN") {
			t.Errorf("%s is lost, and r4 delivers: %v", lost, got)
		}
		if asked := c.count(wire.KindRecall); asked != c.group.Rank() {
			t.Errorf("%s is lost: %d voters are asked, want %d", lost, asked, c.group.Rank())
		}
		for _, s := range c.said {
			if s.env.Kind == wire.KindPrePrepare && s.by != 1 && s.to != group.SetOf(4) {
				t.Errorf("%s passes the proposal on to %s", s.by, s.to)
			}
		}
		c.expect(log+c.do("allow")+c.do(always[0])+c.do(always[1])+c.do("advance 600ms"), "r4: deliver 1: a(r2)")
	}
}

// TestPartsBeforeAName: rows make a request eligible that r4 lacks, and the same proposal names the next of its lane.
// Parts are sent of the first, and none of the offer.
func TestPartsBeforeAName(t *testing.T) {
	t.Parallel()
	c := newClaim(t, "group f=1", "drop")
	c.preorder(2, "a")
	m, own := c.naming(1, c.offer(2, 2, update("b"))), c.says(3, wire.KindSummary)[0].env
	m.Rows[0], m.Rows[1], m.Rows[2] = c.sign(1, own.Msg), c.sign(2, own.Msg), own
	p := c.tell(1, m)
	c.advance(c.now + millis(10))
	c.commit(p, 1, 2, 4)
	c.expect(c.log.String(), "r3: part-sent origin=r2 seq=1", "r3: deliver 1: a(r2) b(r2)", "not",
		"part-sent origin=r2 seq=2")
}

// TestIdleReplicasAreQuiet: from rules 4 on they promise nothing but PONGs, and hear nothing that a log has to keep. A
// leader that has died meanwhile is replaced after the first update.
func TestIdleReplicasAreQuiet(t *testing.T) {
	t.Parallel()
	for _, rules := range []int{3, 4, feature.Newest} {
		c := newClaim(t, fmt.Sprintf("group f=1 judged rules=%d", rules)+quietly, "advance 10ms", "submit r2 a",
			"advance 3s")
		logged := map[wire.Kind]int{}
		var heard *wire.Envelope
		c.heard = func(_ clock.Instant, _, _ group.ID, env *wire.Envelope) { heard = env }
		c.stepped = func(_ group.ID, out *effect.Output) {
			if heard != nil && !out.Known {
				logged[heard.Kind]++
			}
			heard = nil
			for _, s := range out.Sends {
				if s.Msg != nil && wal.Binding(s.Msg.Kind()) && s.Msg.Kind() != wire.KindPong {
					logged[s.Msg.Kind()]++
				}
			}
		}
		c.said = nil
		if !feature.Offers.In(rules) {
			if c.do("advance 1s"); len(logged) == 0 {
				t.Error("under rules 3 idle replicas report no turnaround")
			}
			continue
		}
		if c.do("advance 25s"); len(logged) > 0 || c.count(wire.KindSummary) > 0 {
			t.Errorf("idle replicas log %v, and repeat %d summaries", logged, c.count(wire.KindSummary))
		}
		c.expect(c.do("drop from=r1")+c.do("drop to=r1")+c.do("submit r3 b")+c.do("advance 100ms"),
			"r4: installed ordinal=2 view=2", "r4: deliver 2: b(r3)")
	}
}
