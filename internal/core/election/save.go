package election

import (
	"slices"

	"github.com/primebft/prime/internal/core/section"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// version of the section of leader election.
const version = 1

// Save writes what has to be remembered: the newest vote of each replica, whether this one votes, and why it is in its
// view.
func (s *State) Save(w *section.Writer) {
	w.Begin(section.Election, version)
	defer w.End()
	w.Uint(s.view)
	w.Flags(s.voted)
	w.Envelopes(s.votes)
	var proof []*wire.Envelope
	if s.proof != nil {
		proof = s.proof.Votes
	}
	w.Envelopes(proof)
}

// Load makes the state of a replica that remembers a section.
func Load(self group.ID, g group.Group, from *section.Sections) (*State, error) {
	r, err := from.Of(section.Election, version)
	if err != nil {
		return nil, err
	}
	s := New(r.Uint(), self, g)
	r.Flags(&s.voted)
	s.votes = r.ByReplica(wire.KindNewLeader)
	if proof := r.Envelopes(wire.KindNewLeader); len(proof) > 0 {
		r.Check(!slices.Contains(proof, nil))
		s.proof = &wire.NewLeaderProof{View: s.view, Votes: proof}
	}
	return s, r.Done()
}
