package order

import (
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/wire"
)

// What this replica said in an earlier life is taken as it was. Each function reports whether what the message rests on
// is here: without that the replica could not keep its word.

// ProposalSent says that this replica proposed for an ordinal.
func (s *State) ProposalSent(m *wire.PrePrepare) bool {
	if m.View == s.view && m.Ordinal >= s.next {
		s.next, s.proposed = m.Ordinal+1, s.Extend(m.Base, m).Eligible
	}
	return m.View <= s.view && s.cfg.Group.Leader(m.View) == s.cfg.Self
}

// PrepareSent says that this replica sent PREPARE for a proposal.
func (s *State) PrepareSent(v *wire.Vote) bool {
	at, open := s.open(v)
	if at != nil {
		at.round.announced = true
	}
	return !open || at != nil && (at.certifies(v) || at.round.proposal != nil && at.round.proposal.Digest == v.Proposal)
}

// CommitSent says that this replica sent COMMIT for a proposal.
func (s *State) CommitSent(v *wire.Vote) bool {
	at, open := s.open(v)
	if at != nil {
		at.round.committed = true
	}
	return !open || at != nil && (at.certifies(v) || at.round.prepared && at.round.proposal.Digest == v.Proposal)
}

// certifies reports whether the slot has a commit certificate for the proposal of a vote, which justifies a late vote.
func (at *slot) certifies(v *wire.Vote) bool {
	return len(at.commits) > 0 && at.proposal.Digest == v.Proposal
}

// open reports whether there is anything left to decide where a vote of this replica was, and what is known of that.
func (s *State) open(v *wire.Vote) (at *slot, open bool) {
	if v.View != s.view || v.Ordinal <= s.executed {
		return nil, false
	}
	return s.slots.At(v.Ordinal), true
}

// Reconsider votes wherever a vote is due that this replica has not sent: an earlier version of the program may have
// decided otherwise. PREPAREs of accepted proposals are sent by takeTurns.
func (s *State) Reconsider(out *effect.Output) {
	for o := s.executed + 1; o <= s.farthest(); o++ {
		at := s.slots.At(o)
		if at == nil {
			continue
		}
		if s.voteLate(at, out); at.round.proposal == nil {
			continue
		}
		s.certify(at, at.round.proposal.Msg.(*wire.PrePrepare), out)
	}
}
