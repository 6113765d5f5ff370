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

// certify has all four replicas acknowledge parts, and returns the PO-ACKs that the replica sends in response.
func certify(s *State, now clock.Instant, parts []wire.AckPart) (acks []effect.Send) {
	var out effect.Output
	for from := range s.cfg.Group.All().All() {
		s.OnAck(now, say(from, &wire.PreorderAck{Parts: parts}), &out)
		s.Advance(now, &out)
	}
	for _, send := range out.Sends {
		if _, ok := send.Msg.(*wire.PreorderAck); ok {
			acks = append(acks, send)
		}
	}
	return acks
}

// TestRetransmittedAckIsResentWhenPreordered: preordering a request ends the retransmission of its acknowledgement,
// which peers may have lost every time. The final acknowledgement also covers requests that were certified behind a
// gap. A request that is preordered promptly costs no further message.
func TestRetransmittedAckIsResentWhenPreordered(t *testing.T) {
	t.Parallel()
	const interval = time.Second
	for waited, messages := range map[time.Duration]int{interval / 4: 0, interval: 1} {
		s, now := holder(3, 1), clock.Instant(0).Add(waited)
		var out effect.Output
		s.lanes[1].want(3)
		s.sendAcks(0, &out)
		s.Repeat(now, interval, 0, 0, &out)

		var acks, want []wire.AckPart
		for seq := uint64(1); seq <= 3; seq++ {
			part := s.part(1, seq)
			acks, want = append(acks, part), append(want, wire.AckPart{ID: part.ID, Digest: part.Digest, Certified: true})
		}
		if sent := certify(s, now, acks[1:]); len(sent) != 0 {
			t.Errorf("after %v: %d PO-ACKs are sent for requests behind a gap, want none", waited, len(sent))
		}
		sent := certify(s, now, acks[:1])
		if s.lanes[1].preordered != 3 || len(sent) != messages {
			t.Fatalf("after %v: %d requests are preordered and %d PO-ACKs sent, want 3 and %d",
				waited, s.lanes[1].preordered, len(sent), messages)
		}
		for _, send := range sent {
			if got := send.Msg.(*wire.PreorderAck).Parts; send.To != group.SetOf(2, 3, 4) || !slices.Equal(got, want) {
				t.Errorf("%v is sent to %s, want %v to all peers", got, send.To, want)
			}
		}
	}
}

// TestFinalAcksShareOneMessage: a PO-ACK that completes many certificates causes one message, not one for each.
func TestFinalAcksShareOneMessage(t *testing.T) {
	t.Parallel()
	s, now := holder(3, 1), clock.Instant(0).Add(time.Second)
	var out effect.Output
	s.lanes[1].want(3)
	s.sendAcks(0, &out)
	s.Repeat(now, time.Second, 0, 0, &out)
	sent := certify(s, now, []wire.AckPart{s.part(1, 1), s.part(1, 2), s.part(1, 3)})
	if len(sent) != 1 || len(sent[0].Msg.(*wire.PreorderAck).Parts) != 3 {
		t.Errorf("sent %v, want one PO-ACK for three requests", sent)
	}
}
