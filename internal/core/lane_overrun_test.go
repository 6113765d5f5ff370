package core_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// millisUntil advances until r2 has executed an update of its own, and returns how long that took; at most 2,000.
func (c *claim) millisUntil(text string) (took int) {
	for ; took < 2000; took++ {
		for line := range strings.Lines(c.do("advance 1ms")) {
			if strings.Contains(line, "r2: deliver") && strings.Contains(line, text+"(r2)") {
				return took
			}
		}
	}
	return took
}

// TestOriginOverrunsALane: r3 does not lead. For a while it hides empty requests from r4, as many as the others take,
// and then it falls silent. An update at r2 is executed about as soon as if r3 had only fallen silent.
func TestOriginOverrunsALane(t *testing.T) {
	t.Parallel()
	for _, ahead := range []uint64{0, 64, 128} {
		c := lanClaim(t, feature.Newest)
		c.do("advance 300ms")
		c.do("drop from=r3 to=r4")
		seq := uint64(0)
		for range 30 {
			for done := c.machines[0].Status().Lanes[2].Executed; seq < done+ahead; {
				seq++
				c.inject(3, group.SetOf(1, 2, 3), &wire.PreorderRequest{Seq: seq})
			}
			c.do("advance 1ms")
		}
		c.do("drop from=r3")
		c.do("submit r2 a")
		if took := c.millisUntil("a"); took > 170 {
			t.Errorf("%d requests ahead: the update takes %d ms", ahead, took)
		}
	}
}

// TestCorrectOriginOverrunsALane: r4 executes late, so it drops requests of the correct r2 and the acks for them. Then
// r3 falls silent, and r2's last request needs r4's ack and summary. It does not wait for a retransmission.
func TestCorrectOriginOverrunsALane(t *testing.T) {
	t.Parallel()
	c := newClaim(t, "group f=1 without=offers inflight=8 window=64 history=1024 retransmit=2s",
		"late type=COMMIT to=r4 by=60ms")
	const updates = 61
	log := ""
	for seq := 1; seq < updates; seq++ {
		log += c.do(fmt.Sprint("submit r2 a", seq)) + c.do("advance 1ms")
	}
	c.expect(log, `r4: dropped peer=r2 reason="request beyond the window"`, `reason="ack beyond the window"`)
	c.do("allow")
	c.do("drop from=r3")
	c.do(fmt.Sprint("submit r2 a", updates))
	if took := c.millisUntil(fmt.Sprint("a", updates)); took > 100 {
		t.Errorf("the last update takes %d ms", took)
	}
}

// TestNeededAcksAreRequestedAtOnce: r3 drops the acks for the first request beyond the window of r4's lane. One ordinal
// moves that window by one, and the next needs all of it. So r3 cannot wait until it has moved by a quarter.
func TestNeededAcksAreRequestedAtOnce(t *testing.T) {
	t.Parallel()
	c := lanClaim(t, feature.Newest)
	var asked []wire.Want
	step := func(e *wire.Envelope) {
		var out effect.Output
		c.machines[2].Step(1, core.Input{Message: e}, &out)
		for _, s := range out.Sends {
			if m, ok := s.Msg.(*wire.Fetch); ok && s.To == group.SetOf(1, 2, 4) {
				asked = append(asked, m.Wants...)
			}
		}
	}
	ack := &wire.PreorderAck{Incarnations: c.membership()}
	for seq := uint64(1); seq <= 129; seq++ {
		e := c.sign(4, &wire.PreorderRequest{Seq: seq})
		step(e)
		ack.Parts = append(ack.Parts, wire.AckPart{ID: ofR4(seq), Digest: e.Digest, Certified: true})
	}
	step(c.sign(1, ack))
	step(c.sign(2, ack))
	base := make(wire.Vector, 4)
	for k, seq := range []uint64{1, 129} {
		m := c.proposal(1, uint64(k+1))
		m.Base, base = base, wire.Vector{3: ofR4(seq).Position}
		for _, id := range []group.ID{1, 2, 4} {
			m.Rows[id.Index()] = c.sign(id, &wire.Summary{Number: m.Ordinal, Vector: base})
		}
		c.order(m, step)
	}
	if len(asked) != 1 || asked[0].ID != ofR4(129) {
		t.Errorf("r3 asks all for %v, want request 129 of r4", asked)
	}
}
