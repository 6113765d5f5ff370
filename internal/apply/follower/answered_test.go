package follower

import (
	"math"
	"testing"

	"github.com/primebft/prime/internal/proto/group"
)

// TestQuorumAnswered checks that only marks that were received after a read began count for it.
func TestQuorumAnswered(t *testing.T) {
	t.Parallel()
	s := connected(OnlyMarks)
	before := s.LastQuestion()
	s.Join()
	asked(s, 0, Marks)
	for id := group.ID(1); id <= 4; id++ {
		s.Hear(0, id, &Answer{Topic: Marks, Number: math.MaxUint64, Mark: 1000})
		if got := s.QuorumAnswered(before); got != (id >= 3) {
			t.Errorf("after %d of 4 answers: %t", id, got)
		}
	}
	if s.QuorumAnswered(s.LastQuestion()) {
		t.Error("earlier answers count for a later read")
	}
	if s.EnterKeeping(0, s.group); s.QuorumAnswered(before) {
		t.Error("answers count in the next epoch")
	}
}
