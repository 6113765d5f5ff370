package checkpoint

import (
	"slices"

	"github.com/primebft/prime/internal/core/effect"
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

// Load makes the state of a replica that remembers a section.
func Load(cfg Config, from *section.Sections) (*State, error) {
	r, err := from.Of(section.Checkpoint, version)
	if err != nil {
		return nil, err
	}
	s := New(cfg)
	s.alarmed = r.Uint()
	for range r.Count(len(wire.Digest{})) {
		s.made = append(s.made, wire.Checkpoint{Ordinal: r.Uint(), Digest: r.Digest()})
	}
	for i := range s.votes {
		s.votes[i] = r.Envelopes(wire.KindCheckpoint)
		r.Check(!slices.Contains(s.votes[i], nil))
	}
	s.stable, s.offered = loadProof(r), loadProof(r)
	return s, r.Done()
}

func loadProof(r *section.Reader) effect.Stable {
	proof := section.Message[*wire.CheckpointProof](r)
	if proof == nil {
		return effect.Stable{}
	}
	return effect.Stable{Ordinal: proof.Ordinal, Digest: proof.Digest, Proof: proof}
}
