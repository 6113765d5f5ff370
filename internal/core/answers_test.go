package core_test

import (
	"math"
	"testing"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

const (
	answeredRate = 64 << 10 // limits.origin_rate
	answeredLast = 512      // the last executed ordinal
)

func newAnswering(t *testing.T) *aged {
	return newAged(t, answeredLast, func(c *core.Config) { c.Limits.OriginRate = answeredRate })
}

// answeredBytes gives the replica a message, or a tick, and returns the bytes that it sends to r4 alone.
func (a *aged) answeredBytes(e *wire.Envelope) (bytes int) {
	a.hear(e)
	for _, s := range a.out.Sends {
		switch {
		case s.To != group.SetOf(4):
		case s.Msg == nil:
			bytes += len(s.Signed.Raw)
		case s.Msg.Kind() != wire.KindStatus:
			bytes += len(a.sign(3, s.Msg).Raw)
		}
	}
	return bytes
}

// TestAnswersArePaced checks that a peer that asks without pause gets each kind's share of limits.origin_rate, and no
// more than that rate for all kinds together.
func TestAnswersArePaced(t *testing.T) {
	t.Parallel()
	type request func(a *aged, k uint64) wire.Message
	fetch := func(digest wire.Digest) request {
		return func(_ *aged, k uint64) wire.Message {
			m := &wire.Fetch{}
			for seq := range uint64(64) {
				m.Wants = append(m.Wants, wire.Want{ID: ofR4(2 + k%60*64 + seq), Digest: digest})
			}
			return m
		}
	}
	recall := func(a *aged, _ uint64) wire.Message {
		return &wire.Recall{Digests: []wire.Digest{a.open[0].Digest, a.open[1].Digest, a.open[2].Digest, a.open[3].Digest}}
	}
	status := func(a *aged, _ uint64) wire.Message { // another view avoids the limit of one proof per interval
		return &wire.Status{View: 9, Installed: 9, Executed: answeredLast - 30, Help: true, Preorders: a.base, Held: a.base}
	}
	segment := func(skip uint32) request {
		return func(_ *aged, k uint64) wire.Message {
			from := k % 15 * wire.Spacing
			return &wire.SegmentAsk{From: from, To: from + wire.Spacing, Skip: skip}
		}
	}
	for name, c := range map[string]struct {
		requests []request
		rate     int
	}{
		"requests": {[]request{fetch(wire.Digest{})}, answeredRate * 3 / 10}, // a quarter, and their acks
		"acks":     {[]request{fetch(wire.Digest{1})}, answeredRate / 8},
		"recall":   {[]request{recall}, answeredRate / 8},
		"status":   {[]request{status}, answeredRate / 8},
		"resend":   {[]request{segment(math.MaxUint32)}, answeredRate / 8},
		"catch-up": {[]request{segment(0), segment(1), segment(2), segment(3)}, answeredRate},
		"all":      {[]request{fetch(wire.Digest{}), recall, status, segment(0), segment(1), segment(2)}, answeredRate},
	} {
		const seconds = 5
		a, bytes := newAnswering(t), 0
		for k := range uint64(50 * seconds) {
			a.now += millis(20)
			bytes += a.answeredBytes(nil)
			for _, next := range c.requests {
				bytes += a.answeredBytes(a.sign(4, next(a, k)))
			}
		}
		if got := bytes / seconds; got < c.rate*3/4 || got > c.rate*5/4 {
			t.Errorf("%s: %d bytes per second, want about %d", name, got, c.rate)
		}
	}
}

// TestViewChangeIsAnsweredDespiteDebt checks that a peer without credit is sent each needed message once.
func TestViewChangeIsAnsweredDespiteDebt(t *testing.T) {
	t.Parallel()
	a := newAnswering(t)
	a.hear(a.sign(1, &wire.NewLeaderProof{View: 2, Votes: a.quorum(&wire.NewLeader{View: 2})}))
	report := a.sign(1, &wire.Report{View: 2})
	a.hear(report)
	recall := func(e *wire.Envelope) int {
		return a.answeredBytes(a.sign(4, &wire.Recall{Digests: []wire.Digest{e.Digest}}))
	}
	if got := recall(report); got != len(report.Raw) {
		t.Fatalf("the first RECALL brings %d bytes, want %d", got, len(report.Raw))
	}
	for range 30 {
		recall(report)
	}
	const certified = 50 // of the old view's proposals
	m := &wire.Report{View: 2, Executed: answeredLast}
	for k, p := range a.open[:certified] {
		vote := wire.Vote{View: 1, Ordinal: answeredLast + 1 + uint64(k), Proposal: p.Digest, Incarnations: a.membership()}
		prepares := []*wire.Envelope{a.sign(2, &wire.Prepare{Vote: vote}), a.sign(4, &wire.Prepare{Vote: vote})}
		m.Prepared = append(m.Prepared, wire.Prepared{Vote: vote, Prepares: prepares})
	}
	other := a.sign(2, m)
	a.hear(other)
	for _, id := range []group.ID{1, 2, 4} {
		a.hear(a.sign(id, &wire.Ready{Receipt: wire.Receipt{View: 2, Origin: 2, Report: other.Digest}}))
	}
	if again, first := recall(report), recall(other); again != 0 || first != len(other.Raw) {
		t.Errorf("without credit: %d bytes of a REPORT that was sent before, %d of a new one", again, first)
	}
	for k, p := range a.open {
		if first, again := recall(p), recall(p); (first > 0) != (k < certified) || again != 0 {
			t.Fatalf("without credit: %d bytes of proposal %d of the old view, and then %d", first, k, again)
		}
	}
}

// TestFreeProposalsCannotBeSavedUp checks that a peer that recalls a whole window of large proposals at once gets only
// one horizon of them, and that a peer that follows the rate of proposals gets them all.
func TestFreeProposalsCannotBeSavedUp(t *testing.T) {
	t.Parallel()
	// 22 are free in a horizon of 16 intervals, and two more fit the budget for RECALLs.
	for pause, want := range map[clock.Instant]int{0: 24, millis(50): 100} {
		a := &aged{claim: lanClaim(t, feature.Newest)}
		cfg := a.configs[2]
		cfg.Limits.OriginRate, cfg.Limits.ProposalRate = answeredRate, 20
		var err error
		if a.r, err = core.New(cfg); err != nil {
			t.Fatal(err)
		}
		for o := range uint64(100) {
			m := a.proposal(1, o+2) // behind a gap, so that none is accepted
			u := wire.Update{Client: wire.ClientID{1}, Seq: o + 1, Payload: make([]byte, 4<<10)}
			m.Offers = []*wire.Envelope{a.sign(1, &wire.PreorderRequest{Seq: o + 1, Updates: []wire.Update{u}})}
			a.open = append(a.open, a.sign(1, m))
			a.hear(a.open[o])
		}
		got := 0
		for _, p := range a.open {
			a.now += pause
			got += a.answeredBytes(a.sign(4, &wire.Recall{Digests: []wire.Digest{p.Digest}})) / len(p.Raw)
		}
		if got != want {
			t.Errorf("with pauses of %d ns, %d proposals are sent, want %d", pause, got, want)
		}
	}
}
