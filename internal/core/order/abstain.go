package order

import "github.com/primebft/prime/internal/proto/wire"

// What a replica does that may have forgotten proposals and PREPAREs (docs/spec/ordering.md).

// Reserved is for how many ordinals beyond what its log says is executed a replica lets PREPAREs leave early. It
// belongs to the rules, and may never fall: a start has to abstain from all that an earlier program has let leave.
const Reserved = 4

// Abstain says that this replica has ended without order. Nothing has left early in a view that is not installed.
func (s *State) Abstain() {
	if s.installed {
		s.abstains = max(s.abstains, s.executed+Reserved)
	}
}

// Abstains is up to which ordinal this replica prepares nothing; 0 if all of these are executed.
func (s *State) Abstains() uint64 {
	if s.abstains <= s.executed {
		return 0
	}
	return s.abstains
}

// Resigned reports whether this replica leads a view in which it proposes nothing more. This must last for the whole
// view, also in mayPropose: the leader may have forgotten a proposal for any ordinal.
func (s *State) Resigned() bool { return s.leads() && s.abstains != 0 }

// OnAbstain notes what another replica says of itself.
func (s *State) OnAbstain(m *wire.Abstain) {
	if s.cfg.Early && m.View == s.view {
		s.abstention = max(s.abstention, m.Ordinal)
	}
}

// ShortOfVotes returns the accepted ordinals from which a replica abstains, from the first one that is not ordered.
// Both results are 0 if there is none.
func (s *State) ShortOfVotes() (first, last uint64) {
	last = min(s.accepted, max(s.abstains, s.abstention))
	if last <= s.executed || s.Ordered() >= last {
		return 0, 0
	}
	return s.Ordered() + 1, last
}

// Backs reports whether a proposal for an ordinal is here, or needed no more.
func (s *State) Backs(ordinal uint64, proposal wire.Digest) bool {
	at := s.slots.At(ordinal)
	return s.isOrdered(ordinal) || at != nil && at.find(proposal) != nil
}
