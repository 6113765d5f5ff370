package preorder

import (
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

const retransmit = 500 * time.Millisecond

// origin is r1 of four with so many updates waiting, signed or not.
func origin(updates int, sig wire.Signature) *State {
	s := New(Config{Self: 1, Group: group.MustNew(1, 0), Incarnations: slices.Repeat([]uint32{1}, 4), UpdateBytes: 100,
		RequestBytes: 1 << 20, RequestUpdates: 1024, EagerBytes: 1 << 20, InFlight: 64, Ahead: 128, PendingBytes: 1 << 30,
		Parts: true, Eager: 64, Fetch: fetch, Retransmit: retransmit})
	s.Take(slices.Repeat([]wire.Update{{Client: wire.ClientID{1}, Sig: sig}}, updates))
	return s
}

// introduced advances s, and returns how many updates it introduces.
func introduced(s *State, now clock.Instant) (updates int) {
	var out effect.Output
	s.Advance(now, &out)
	for _, send := range out.Sends {
		if m, ok := send.Msg.(*wire.PreorderRequest); ok {
			updates += len(m.Updates)
		}
	}
	return updates
}

// TestWindowFollowsLatency: in each round all that is in flight is preordered after the same latency. The leader
// orders nothing, which must not matter.
func TestWindowFollowsLatency(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		latencies []time.Duration
		want      []int // updates introduced after each
	}{
		"a fast cluster":   {[]time.Duration{25 * ms, 125 * ms}, []int{64 + 2560, 64 + 2624}},
		"a slow network":   {[]time.Duration{400 * ms, 400 * ms}, []int{64 + 640, 64 + 880}},
		"saturated":        {[]time.Duration{125 * ms, 1000 * ms}, []int{64 + 1024, 64 + 272}},
		"after a stall":    {[]time.Duration{1000 * time.Hour, 25 * ms / 2}, []int{64, 64 + 640}},
		"no time has gone": {[]time.Duration{0}, []int{12_000 - 512}},
	} {
		s, now := origin(12_000, wire.Signature{1}), clock.Instant(1)
		if got := introduced(s, now); got != 512 || s.Deadline() != clock.Never {
			t.Fatalf("%s: %d updates at first, and the next step is at %d", name, got, s.Deadline())
		}
		for i, latency := range c.latencies {
			now, s.lanes[0].preordered = now.Add(latency), s.sent
			if got := introduced(s, now); got != c.want[i] {
				t.Errorf("%s: %d updates after round %d, want %d", name, got, i+1, c.want[i])
			}
		}
	}
}

// The window limits bytes under both kinds of authentication, but any single update passes.
func TestWindowCountsBytes(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		sig                  byte
		payload, first, slow int // slow: updates in flight after a very long latency
	}{{0, 384, 2048, 256}, {1, 384, 512, 64}, {0, 64 << 10, 16, 2}, {1, 64 << 10, 16, 2}, {0, 1 << 20, 1, 1}} {
		s := origin(0, wire.Signature{})
		u := wire.Update{Client: wire.ClientID{1}, Sig: wire.Signature{c.sig}, Payload: make([]byte, c.payload)}
		s.Take(slices.Repeat([]wire.Update{u}, 3*c.first))
		first := introduced(s, 1)
		s.lanes[0].preordered = s.sent
		if slow := introduced(s, clock.Instant(1000*time.Hour)); first != c.first || slow != c.slow {
			t.Errorf("%+v: %d updates are sent first, and then %d", c, first, slow)
		}
	}
}

// A leader decides when an offer that it has proposed is executed. That must neither fill nor shrink the window.
func TestLeaderCannotShrinkWindow(t *testing.T) {
	t.Parallel()
	s := origin(1, wire.Signature{1})
	s.cfg.OfferBytes, s.cfg.Unfit = 4<<10, func(*wire.Update, int64) bool { return false }
	s.Follow(1, Leader{ID: 2})
	if introduced(s, 1); !s.offers.withholds(1) || s.flow.free() != firstWindow {
		t.Fatalf("offers %+v, window %+v", s.offers, s.flow)
	}
	s.lanes[0].preordered, s.lanes[0].executed = 1, 1
	if introduced(s, clock.Instant(time.Minute)); s.flow.free() != firstWindow {
		t.Errorf("the window is %+v", s.flow)
	}
}

// The wider window between sites is used only while the leader proposes promptly.
func TestSlowLeaderGetsFewerOffers(t *testing.T) {
	t.Parallel()
	const prompt = 250 * time.Millisecond
	for _, c := range []struct {
		first int // bytes; 5 KiB are too many for an offer
		age   time.Duration
		want  bool
	}{{3 << 10, prompt, true}, {3 << 10, prompt + 1, false}, {5 << 10, 2 * prompt, true}} {
		s := origin(0, wire.Signature{})
		s.cfg.OfferBytes, s.cfg.OpenBytes, s.cfg.Unfit = 4<<10, 12<<10, func(*wire.Update, int64) bool { return false }
		s.Follow(1, Leader{ID: 2, Prompt: prompt})
		s.offer(1, &wire.PreorderRequest{Seq: 1, Updates: []wire.Update{{Payload: make([]byte, c.first)}}})
		second := wire.PreorderRequest{Seq: 2, Updates: []wire.Update{{Payload: make([]byte, 3<<10)}}}
		s.offer(clock.Instant(1).Add(c.age), &second)
		if second.Offered() != c.want {
			t.Errorf("%+v: the second request is an offer: %v", c, second.Offered())
		}
	}
}

// A retransmission releases an inlined offer that is not executed, but not while its votes may still be on their way.
func TestRetransmissionWaitsForTheVotesOfAnOffer(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	for longest, want := range map[time.Duration]time.Duration{20 * ms: retransmit / 2, 480 * ms: 960 * ms} {
		s := origin(1, wire.Signature{1})
		s.cfg.OfferBytes, s.cfg.Unfit = 4<<10, func(*wire.Update, int64) bool { return false }
		s.Follow(1, Leader{ID: 2, Longest: longest})
		var out effect.Output
		s.Advance(1, &out)
		s.OnRequest(1, &wire.Envelope{Sender: 1, Msg: out.Sends[0].Msg, Raw: []byte{1}}, &out)
		s.Follow(2, Leader{ID: 2, Longest: longest, Accepted: 1})
		for _, age := range []time.Duration{want - 1, want} {
			s.Repeat(clock.Instant(1).Add(age), retransmit, 0, 0, &out)
			if released := !s.offers.withholds(1); released != (age == want) {
				t.Errorf("with a longest wait of %v, released after %v: %v", longest, age, released)
			}
		}
	}
}

// TestSaturatedOriginBatches: updates arrive in small groups, and none is preordered meanwhile. Each group leaves at
// once while the cluster is fast, but only the first few do while it is slow. The others leave together.
func TestSaturatedOriginBatches(t *testing.T) {
	t.Parallel()
	const updates = 100
	for _, c := range []struct {
		least, latency time.Duration
		group, want    int
	}{
		{retransmit / 4, retransmit / 4, 1, updates},
		{retransmit / 2, 2 * retransmit, 1, 64},
		{retransmit / 16, retransmit / 4, 20, 20 * windowRequests},
		{retransmit / 2, retransmit, 1, updates}, // a slow network
		{retransmit, retransmit, 25, updates},
		{2 * retransmit, 2 * retransmit, 25, 50},
	} {
		latency, want := c.latency, c.want
		s, now := origin(512, wire.Signature{1}), clock.Instant(1)
		s.cfg.InFlight, s.cfg.Eager, s.flow.least = 2*updates, 2*updates, c.least
		introduced(s, now)
		now, s.lanes[0].preordered = now.Add(latency), s.sent
		got := 0
		for range updates / c.group {
			s.Take(slices.Repeat([]wire.Update{{Client: wire.ClientID{1}, Sig: wire.Signature{1}}}, c.group))
			got += introduced(s, now)
		}
		if got != want || s.Deadline() != clock.Never {
			t.Errorf("latency %v: %d updates leave at once, want %d; next step at %d", latency, got, want, s.Deadline())
		}
		before := s.sent
		s.lanes[0].preordered = before
		if rest := introduced(s, now.Add(time.Millisecond)); got+rest != updates || s.sent > before+1 {
			t.Errorf("latency %v: %d updates follow in %d requests", latency, rest, s.sent-before)
		}
	}
}

// TestTransferPointDoesNotWaitForBatches: an origin that holds back small signed requests still sends a transfer point.
func TestTransferPointDoesNotWaitForBatches(t *testing.T) {
	t.Parallel()
	s := origin(128, wire.Signature{1})
	introduced(s, 1)
	s.flow.last = 2 * retransmit
	s.First(wire.Update{})
	if got := introduced(s, 2); got != 1 {
		t.Errorf("%d updates were sent, want the transfer point", got)
	}
	s.Take([]wire.Update{{Client: wire.ClientID{1}, Sig: wire.Signature{1}}})
	if got := introduced(s, 3); got != 0 {
		t.Errorf("%d signed updates were sent, want none", got)
	}
}

// TestWaitingRequestIsFetchedLater: where signed requests arrive 150 ms after their acknowledgements, the next one is
// fetched after twice that, but in the usual time once a proposal needs it.
func TestWaitingRequestIsFetchedLater(t *testing.T) {
	t.Parallel()
	const ms = clock.Instant(time.Millisecond)
	for needed, want := range map[bool]clock.Instant{false: 300 * ms, true: 20 * ms} {
		s := origin(0, wire.Signature{})
		var out effect.Output
		acknowledge := func(now clock.Instant, seq uint64) *wire.Envelope {
			e := say(2, &wire.PreorderRequest{Seq: seq, Updates: []wire.Update{{Sig: wire.Signature{1}}}})
			for _, id := range []group.ID{2, 3} {
				s.OnAck(now, say(id, &wire.PreorderAck{Parts: []wire.AckPart{{ID: s.id(1, seq), Digest: e.Digest}}}), &out)
			}
			return e
		}
		s.OnRequest(151*ms, acknowledge(ms, 1), &out)
		begin := 1000 * ms
		if acknowledge(begin, 2); needed {
			s.Expect(begin, wire.Vector{{}, {Incarnation: 1, Seq: 2}, {}, {}})
		}
		now := begin
		for ; now < 2*begin; now += ms {
			out.Reset()
			s.Advance(now, &out)
			if slices.ContainsFunc(out.Sends, func(s effect.Send) bool { return s.Msg.Kind() == wire.KindFetch }) {
				break
			}
		}
		if now-begin != want {
			t.Errorf("needed %v: it is fetched after %v, want %v", needed, now.Sub(begin), time.Duration(want))
		}
	}
}

// TestFetchWaitsForItsAnswer: while ordinals take 200 ms, a replica asks f+1 holders for a missing request as quickly
// as ever, and then waits that long before it asks again.
func TestFetchWaitsForItsAnswer(t *testing.T) {
	t.Parallel()
	const ms = clock.Instant(time.Millisecond)
	s := origin(0, wire.Signature{})
	s.Follow(1, Leader{Ordinal: 200 * time.Millisecond})
	var out effect.Output
	for _, id := range []group.ID{2, 3} {
		s.OnAck(ms, say(id, &wire.PreorderAck{Parts: []wire.AckPart{{ID: s.id(1, 1), Digest: wire.Digest{1}}}}), &out)
	}
	var asked []clock.Instant
	for after := range clock.Instant(500) {
		out.Reset()
		s.Advance((1+after)*ms, &out)
		if slices.ContainsFunc(out.Sends, func(s effect.Send) bool { return s.Msg.Kind() == wire.KindFetch }) {
			asked = append(asked, after)
		}
	}
	if want := []clock.Instant{80, 100, 300}; !slices.Equal(asked, want) {
		t.Errorf("it is fetched after %d ms, want %d", asked, want)
	}
}

// TestSlowRequestIsRepeatedLater: a signed request is not repeated within twice the latency of the one before it. From
// then on it is repeated as often as any other.
func TestSlowRequestIsRepeatedLater(t *testing.T) {
	t.Parallel()
	s := origin(0, wire.Signature{})
	var out effect.Output
	now := clock.Instant(1)
	for seq := range uint64(2) {
		now, s.lanes[0].preordered, s.lanes[0].executed = now.Add(750*time.Millisecond), seq, seq
		s.Take([]wire.Update{{Sig: wire.Signature{1}}})
		introduced(s, now)
		s.OnRequest(now, say(1, &wire.PreorderRequest{Seq: seq + 1}), &out)
	}
	var repeated []int
	for intervals := range 14 {
		out.Reset()
		s.Repeat(now.Add(time.Duration(intervals)*retransmit), retransmit, 0, 0, &out)
		if slices.ContainsFunc(out.Sends, func(s effect.Send) bool { return s.Signed != nil }) {
			repeated = append(repeated, intervals)
		}
	}
	if want := []int{3, 4, 6, 10}; !slices.Equal(repeated, want) {
		t.Errorf("it is repeated after %v intervals, want %v", repeated, want)
	}
}

// TestEarlyAckDoesNotInflateLag: an acknowledgement that comes an hour before its request counts as one interval.
func TestEarlyAckDoesNotInflateLag(t *testing.T) {
	t.Parallel()
	s := origin(0, wire.Signature{})
	var out effect.Output
	s.OnAck(1, say(4, &wire.PreorderAck{Parts: []wire.AckPart{{ID: s.id(1, 1)}}}), &out)
	request := &wire.PreorderRequest{Seq: 1, Updates: []wire.Update{{Sig: wire.Signature{1}}}}
	if s.OnRequest(clock.Instant(time.Hour), say(2, request), &out); s.lanes[1].lag != retransmit {
		t.Errorf("the lag is %v", s.lanes[1].lag)
	}
}

// TestInitialOutageIsNotLoad checks that a long wait for the first quorum does not delay later retransmissions.
func TestInitialOutageIsNotLoad(t *testing.T) {
	t.Parallel()
	s, now := origin(0, wire.Signature{}), clock.Instant(1)
	for round, want := range []time.Duration{retransmit / 2, 4 * retransmit} { // the second wait counts
		s.Take([]wire.Update{{Client: wire.ClientID{1}}})
		introduced(s, now)
		now, s.lanes[0].preordered = now.Add(time.Minute), s.sent
		if introduced(s, now); s.flow.patience(retransmit) != want {
			t.Errorf("after wait %d, requests are repeated after %v, want %v", round+1, s.flow.patience(retransmit), want)
		}
	}
}
