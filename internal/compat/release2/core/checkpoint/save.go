package checkpoint

import (
	"github.com/primebft/prime/internal/core/section"
	"github.com/primebft/prime/internal/proto/wire"
)

// version of the section of checkpoints.
const version = 1

// Save writes what has to be remembered: the votes that count, the checkpoints that this replica has made, and proofs.
func (s *State) Save(w *section.Writer) {
	w.Begin(section.Checkpoint, version)
	defer w.End()
	w.Uint(s.alarmed)
	w.Count(len(s.made))
	for i := range s.made {
		w.Uint(s.made[i].Ordinal)
		w.Digest(s.made[i].Digest)
	}
	for _, votes := range s.votes {
		w.Envelopes(votes)
	}
	for _, proof := range [...]*wire.CheckpointProof{s.stable.Proof, s.offered.Proof} {
		if proof == nil {
			w.Message(nil)
		} else {
			w.Message(proof)
		}
	}
}
