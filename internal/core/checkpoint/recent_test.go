package checkpoint

import (
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// voteAll gives s the votes of some replicas for an ordinal, and returns them.
func voteAll(s *State, ordinal uint64, voters ...group.ID) (votes []*wire.Envelope) {
	for _, id := range voters {
		e := wire.NewEnvelope(wire.Header{Sender: id}, &wire.Checkpoint{Ordinal: ordinal})
		e.Finish(wire.Proof{Count: 1})
		s.OnVote(0, e, &effect.Output{})
		votes = append(votes, e)
	}
	return votes
}

// A Byzantine replica completes the quorum for a checkpoint that the correct signers have deleted.
func TestLateQuorumComesSecond(t *testing.T) {
	t.Parallel()
	s := New(Config{Self: 3, Group: group.MustNew(1, 0), Interval: time.Second})
	old := voteAll(s, 10, 1, 2)
	for ordinal := uint64(11); ordinal <= 15; ordinal++ {
		voteAll(s, ordinal, 1, 2)
	}
	proof := &wire.CheckpointProof{Checkpoint: wire.Checkpoint{Ordinal: 10}, Votes: append(old, voteAll(s, 10, 4)...)}
	s.OnProof(wire.NewEnvelope(wire.Header{Sender: 4}, proof), &effect.Output{})
	var asked []uint64
	for second := range 2 * patience {
		var out effect.Output
		if s.Advance(clock.Instant(time.Duration(second)*time.Second), 0, true, &out); out.Lacks != nil {
			asked = append(asked, out.Lacks.Ordinal)
		}
	}
	if !slices.Equal(asked, []uint64{15, 10}) || s.Served() != 0 {
		t.Errorf("fetches %v, want 15 and then 10; counts %d as served", asked, s.Served())
	}
}

// f+1 votes answer a checkpoint only while no slower replica can complete a quorum.
func TestAnswered(t *testing.T) {
	t.Parallel()
	s := New(Config{Self: 1, Group: group.MustNew(1, 0)})
	if voteAll(s, 20, 1, 2); s.Answered() != 20 {
		t.Errorf("%d is answered while two replicas vote, want 20", s.Answered())
	}
	if voteAll(s, 10, 3); s.Answered() != 0 || s.Served() != 20 {
		t.Errorf("with a slow third replica, %d is answered and %d served", s.Answered(), s.Served())
	}
}

func TestVoteCannotBeWithdrawn(t *testing.T) {
	t.Parallel()
	s := New(Config{Self: 1, Group: group.MustNew(1, 0)})
	s.Written(wire.Checkpoint{Ordinal: 20}, &effect.Output{})
	voteAll(s, 20, 1, 4)
	for later := range uint64(Kept) {
		voteAll(s, 21+later, 4)
	}
	if s.Served() != 20 || s.Newest().Ordinal != 20 {
		t.Errorf("serves %d and proves %d, want 20", s.Served(), s.Newest().Ordinal)
	}
}
