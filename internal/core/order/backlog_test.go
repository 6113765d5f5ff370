package order

import (
	"testing"
	"time"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

func sizedOffer(from group.ID, bytes int) *wire.Envelope {
	u := wire.Update{Client: wire.ClientID{1}, Seq: 1, Payload: make([]byte, bytes)}
	return signed(from, &wire.PreorderRequest{Seq: 1, NotBefore: 1, Updates: []wire.Update{u}})
}

// A vote overtakes a proposal. The RECALL waits only while an origin other than the leader is busy.
func TestRecallWaitsForLargeProposals(t *testing.T) {
	t.Parallel()
	const ms, start = time.Millisecond, clock.Instant(time.Second)
	for name, c := range map[string]struct {
		offer          *wire.Envelope
		emptyOrdinals  uint64
		ordering, want time.Duration
	}{
		"busy origin":      {sizedOffer(2, busyBytes), busyOrdinals - 1, 4 * ms, 3 * ms},
		"slow votes":       {sizedOffer(2, busyBytes), 0, time.Second, MostTransit},
		"small offers":     {sizedOffer(2, 300), 0, 4 * ms, 0},
		"only the leader":  {sizedOffer(1, busyBytes), 0, 4 * ms, 0},
		"the load is over": {sizedOffer(2, busyBytes), busyOrdinals, 4 * ms, 0},
	} {
		s := New(1, Config{Self: 3, Group: four, OrdinalWindow: 16, Ahead: 32, InFlight: 8, NamedBytes: 1 << 20,
			Rates: wire.OriginRates{Bytes: 1000 * len(c.offer.Raw)}})
		s.SetOrdering(c.ordering)
		for offers := []*wire.Envelope{c.offer}; s.high <= c.emptyOrdinals; offers = nil {
			s.OnPrePrepare(1, signed(1, &wire.PrePrepare{View: 1, Ordinal: s.high + 1, Base: s.chain,
				Rows: rowsAt(vector(), 5, 5, 5), Offers: offers}), &effect.Output{})
			s.accept()
		}
		var out effect.Output
		vote := wire.Vote{View: 1, Ordinal: s.high + 1, Proposal: wire.Digest{1}}
		asked := start
		if s.OnPrepare(start, signed(2, &wire.Prepare{Vote: vote}), &out); len(out.Sends) == 0 {
			asked = s.DeferredAt()
			s.AskDeferred(asked, &out)
		}
		if asked.Sub(start) != c.want || len(out.Sends) != 1 || out.Sends[0].Msg.Kind() != wire.KindRecall {
			t.Errorf("%s: sends %v after %v, want a RECALL after %v", name, out.Sends, asked.Sub(start), c.want)
		}
	}
}
