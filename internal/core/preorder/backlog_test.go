package preorder

import (
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/wire"
)

func TestFetchAnswersFollowTheSendQueues(t *testing.T) {
	t.Parallel()
	s := holder(1, 100)
	s.SetPeerQueues(4, PeerQueues{Requests: 10 * fetch, Answers: 20 * fetch})
	var answered []int
	for k := range 40 {
		if len(asks(s, 1+clock.Instant(k)*clock.Instant(fetch), 1)) > 0 {
			answered = append(answered, k)
		}
	}
	if want := []int{10, 30 + patient}; !slices.Equal(answered, want) {
		t.Errorf("answers are sent after %v Fetch intervals, want %v", answered, want)
	}
}

func TestOriginCannotDelayNeededFetch(t *testing.T) {
	t.Parallel()
	s := origin(0, wire.Signature{})
	s.SetPeerQueues(2, PeerQueues{Unread: time.Hour})
	s.Expect(1, wire.Vector{{}, {Incarnation: 1, Seq: 1}, {}, {}})
	if needed, other := s.unreadFor(1, 1), s.unreadFor(1, 2); needed != 0 || other != 2*retransmit {
		t.Errorf("a needed request is delayed by %v, and another by %v", needed, other)
	}
}

func TestOriginBatchesWhileVotesQueue(t *testing.T) {
	t.Parallel()
	for queued, want := range map[bool]int{false: 5, true: 1} {
		s, got := origin(0, wire.Signature{}), 0
		s.SetUnread(0, queued)
		for k := range clock.Instant(5) {
			s.Take([]wire.Update{{Client: wire.ClientID{1}}})
			got += introduced(s, 1+k*clock.Instant(fetch))
		}
		if got != want {
			t.Errorf("queued %v: %d partial requests are in flight, want %d", queued, got, want)
		}
	}
}
