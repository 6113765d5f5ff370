package wire

import (
	"bytes"
	"testing"
)

// A replica retains the payloads of large requests. They must not keep a much larger SEGMENT in memory, and must not
// duplicate a PRE-PREPARE, which the replica retains anyway.
func TestLargeRequestsAreCopiedOnlyFromSegments(t *testing.T) {
	t.Parallel()
	l, s := offering(4), &sampler{n: 4}
	l.UpdateBytes, l.RequestBytes, l.NamedBytes = LargeRequest, LargeRequest, 2*LargeRequest
	offer := s.offer(0)
	want := bytes.Repeat([]byte{1}, LargeRequest-headerSize-offer.size()) // the smallest content that is large
	offer.Updates[0].Payload = want
	request, proposal := s.seal(2, 1, offer), s.prePrepare()
	proposal.Offers = []*Envelope{request}
	segment := &Segment{To: 1, Ordinals: []SegmentOrdinal{
		{Eligible: s.vector(), Requests: []SegmentRequest{{Digest: request.Digest, Request: WithoutProof(request)}}},
	}}
	for _, outer := range []Message{proposal, segment} {
		frame := s.seal(1, 1, outer).Raw
		e, err := l.Decode(frame)
		if err != nil {
			t.Fatalf("%v: %v", outer.Kind(), err)
		}
		switch m := e.Msg.(type) {
		case *PrePrepare:
			e = m.Offers[0]
		case *Segment:
			e = m.Ordinals[0].Requests[0].Request
		}
		clear(frame)
		copied := bytes.Equal(e.Msg.(*PreorderRequest).Updates[0].Payload, want)
		if copied != (outer.Kind() == KindSegment) {
			t.Errorf("request in a %v: copied is %t, want %t", outer.Kind(), copied, !copied)
		}
	}
}
