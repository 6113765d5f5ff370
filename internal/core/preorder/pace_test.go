package preorder

import (
	"testing"
	"time"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// In these tests a request takes 90 ms at the origin's rate, and 80 ms at that of a receiver.
const (
	testRate    = 1_000_000
	testPayload = 90_000 - 64
	testHorizon = 900 * time.Millisecond
)

func after(ms int) clock.Instant {
	return clock.Instant(time.Hour + time.Duration(ms)*time.Millisecond)
}

// pacedReplica is r1, and r2 is the origin.
type pacedReplica struct{ *State }

func newPaced(rate int) pacedReplica {
	cfg := holder(0, 0).cfg
	cfg.Rates.Bytes, cfg.PendingBytes, cfg.Retransmit = rate, 16<<20, time.Second
	if rate > 0 {
		cfg.Horizon = testHorizon
	}
	return pacedReplica{New(cfg)}
}

func (s pacedReplica) receive(now clock.Instant, first, last uint64) {
	for seq := first; seq <= last; seq++ {
		m := &wire.PreorderRequest{Seq: seq, Updates: []wire.Update{{Seq: 1, Payload: make([]byte, testPayload)}}}
		s.OnRequest(now, say(2, m), &effect.Output{})
	}
}

// expectAcked runs the replica's timers from one instant to another.
func (s pacedReplica) expectAcked(t *testing.T, from, to clock.Instant, want uint64) {
	t.Helper()
	for now := from; now <= to; now = s.Deadline() {
		s.Advance(now, &effect.Output{})
	}
	if got := s.lanes[1].acked; got != want {
		t.Fatalf("at %v: acknowledged up to %d, want %d", to.Sub(after(0)), got, want)
	}
}

func TestAcksKeepTheRateAndTheWindow(t *testing.T) {
	t.Parallel()
	s := newPaced(testRate)
	s.receive(after(0), 1, 30)
	s.expectAcked(t, after(0), after(29), 6) // the burst
	s.expectAcked(t, after(29), after(110), 8)
	if got := s.Limited(after(110)); got != group.SetOf(2) {
		t.Errorf("limited origins: %s", got)
	}
	s.expectAcked(t, after(110), after(5000), 10) // the window
	covers := func(id group.ID) {
		vector := wire.Vector{{}, s.position(1, 3), {}, {}}
		s.OnSummary(say(id, &wire.Summary{Number: 1, Vector: vector}), &effect.Output{})
	}
	s.Blacklist(4)
	for id := range group.SetOf(2, 3, 4).All() {
		covers(id)
	}
	s.expectAcked(t, after(5000), after(6000), 10)
	early := s.ShareRows(after(6000))
	covers(1)
	s.expectAcked(t, after(6000), after(7000), 13)
	if early || !s.ShareRows(after(7000)) || s.ShareRows(after(9000)) {
		t.Error("the summaries that open the window are not forwarded exactly once")
	}
}

func TestAcksFollowACorrectPeer(t *testing.T) {
	t.Parallel()
	s := newPaced(testRate)
	s.receive(after(0), 1, 30)
	acknowledges := func(from group.ID, alter byte) {
		for seq := uint64(1); seq <= 8; seq++ {
			part := s.part(1, seq)
			part.Digest[0] ^= alter
			s.OnAck(after(0), say(from, &wire.PreorderAck{Parts: []wire.AckPart{part}}), &effect.Output{})
		}
	}
	acknowledges(2, 0) // the origin itself
	acknowledges(4, 1) // other requests with the same numbers
	s.expectAcked(t, after(0), after(0), 6)
	acknowledges(3, 0)
	s.expectAcked(t, after(0), after(79), 8) // the last of these is charged
	s.expectAcked(t, after(79), after(80), 9)
}

// Before rules 7, requests behind a gap, and those that queue behind them, take 3/4 of the time in which they arrived.
func TestStockpileIsAcknowledgedAsItArrived(t *testing.T) {
	t.Parallel()
	s := newPaced(0)
	s.receive(after(0), 1, 20)
	s.expectAcked(t, after(0), after(0), 20)
	for i := range 5 {
		s.receive(after(100+100*i), uint64(22+i), uint64(22+i))
	}
	s.receive(after(600), 21, 21)
	s.expectAcked(t, after(600), after(674), 23)
	s.expectAcked(t, after(674), after(700), 24)
	s.receive(after(700), 27, 27)
	s.expectAcked(t, after(700), after(899), 26)
	s.expectAcked(t, after(899), after(900), 27)
	s.receive(after(900), 28, 50)
	s.expectAcked(t, after(900), after(900), 50)
}

func TestOriginKeepsTheRate(t *testing.T) {
	t.Parallel()
	s := newPaced(testRate)
	for seq := range uint64(40) {
		s.Submit(wire.Batch{{Seq: seq + 1, Payload: make([]byte, testPayload)}})
	}
	for now := after(0); now <= after(900); now = s.Deadline() {
		s.Advance(now, &effect.Output{})
	}
	if s.sent != 3+10 || s.Limited(after(900)) != group.SetOf(1) || s.Limited(after(900).Add(limitedFor)) != 0 {
		t.Errorf("sent %d requests, want a burst of 3 and 10 more; limited origins: %s", s.sent, s.Limited(after(900)))
	}
}

// Small requests are limited by the rate of updates, long before that of bytes.
func TestAcksKeepTheRateOfUpdates(t *testing.T) {
	t.Parallel()
	s := newPaced(1 << 30)
	s.cfg.Rates.Updates = 1000
	for seq := uint64(1); seq <= 30; seq++ {
		s.OnRequest(after(0), say(2, &wire.PreorderRequest{Seq: seq, Updates: make([]wire.Update, 90)}), &effect.Output{})
	}
	s.expectAcked(t, after(0), after(110), 8)
}
