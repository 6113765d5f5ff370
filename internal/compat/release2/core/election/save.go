package election

import (
	"github.com/primebft/prime/internal/core/section"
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
