package checkpoint

import (
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/wire"
)

// A vote proves a digest for ever, but its signer stores only its newest few checkpoints until one is stable. A
// Byzantine replica can complete a proof after the correct signers have deleted the state.

// stored is the number of a replica's newest votes whose checkpoints it still has while it writes another.
const stored = Kept - 1

// recentVotes returns those votes of the replica with an index.
func (s *State) recentVotes(i int) []*wire.Envelope {
	return s.votes[i][max(0, len(s.votes[i])-stored):]
}

// recent reports whether f+1 signers of a proof, which may be nil, have not made enough checkpoints since to delete it.
func (s *State) recent(proof *wire.CheckpointProof) bool {
	if proof == nil {
		return false
	}
	holders := 0
	for _, vote := range proof.Votes {
		list := s.recentVotes(vote.Sender.Index())
		if len(list) < stored || list[0].Msg.(*wire.Checkpoint).Ordinal <= proof.Ordinal {
			holders++
		}
	}
	return holders >= s.cfg.Group.OneCorrect()
}

// newestRecent returns the newest checkpoint beyond the stable one that has f+1 recent votes; its ordinal is 0 if none
// has.
func (s *State) newestRecent() (newest effect.Stable) {
	for i := range s.votes {
		for _, e := range s.recentVotes(i) {
			m := e.Msg.(*wire.Checkpoint)
			if m.Ordinal <= newest.Ordinal || s.voters(m).Len() < s.cfg.Group.OneCorrect() {
				continue
			}
			if proof := (&wire.CheckpointProof{Checkpoint: *m, Votes: s.votesFor(m, s.cfg.Group.N())}); s.recent(proof) {
				newest = effect.Stable{Ordinal: m.Ordinal, Digest: m.Digest, Proof: proof}
			}
		}
	}
	return newest
}

// keepProof keeps f+1 votes for a checkpoint of this replica, so that a Byzantine signer cannot withdraw its vote by
// displacing it with later ones.
func (s *State) keepProof(own wire.Checkpoint, out *effect.Output) {
	if own.Ordinal > s.offered.Ordinal && s.voters(&own).Len() >= s.cfg.Group.OneCorrect() {
		proof := &wire.CheckpointProof{Checkpoint: own, Votes: s.votesFor(&own, s.cfg.Group.N())}
		out.Changed()
		s.offered = effect.Stable{Ordinal: own.Ordinal, Digest: own.Digest, Proof: proof}
	}
}

// Served returns the ordinal of the newest checkpoint that a returning replica can fetch, or 0: one that this replica
// stores and can prove, or else the stable one if it is recent.
func (s *State) Served() (ordinal uint64) {
	if s.recent(s.stable.Proof) {
		ordinal = s.stable.Ordinal
	}
	for _, e := range s.recentVotes(s.cfg.Self.Index()) {
		m := e.Msg.(*wire.Checkpoint)
		if m.Ordinal == s.offered.Ordinal || s.voters(m).Len() >= s.cfg.Group.OneCorrect() {
			ordinal = m.Ordinal
		}
	}
	return ordinal
}

// Answered returns the ordinal of the newest checkpoint that has all the votes that can be expected: a quorum's, or f+1
// while fewer than a quorum of replicas vote at all.
func (s *State) Answered() uint64 {
	voting := 0
	for _, list := range s.votes {
		voting += min(1, len(list))
	}
	if voting >= s.cfg.Group.Quorum() {
		return s.stable.Ordinal
	}
	return max(s.stable.Ordinal, s.Served())
}
