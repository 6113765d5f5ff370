package viewchange

import (
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/wire"
)

// What this replica said in an earlier life is taken as it was; false: what that rests on is not here.

// ListSent says that this replica sent its list.
func (s *State) ListSent(m *wire.StateList) bool {
	if m.View == s.view && s.active {
		s.own = m.Members
	}
	return m.View <= s.view
}

// ReplaySent says that this replica sent REPLAY as the leader. It returns what has to be sent if that has not left.
func (s *State) ReplaySent(m *wire.Replay) (again *wire.Replay, ok bool) {
	if m.Proof.Resolution.View != s.view || !s.active {
		return m, m.Proof.Resolution.View <= s.view
	}
	// The proof that is here is as good, and has whatever the shares in it need to be put together.
	if s.proof == nil || s.proof.Resolution.Digest() != m.Proof.Resolution.Digest() {
		s.proof = &m.Proof
	}
	s.chose = true
	return &wire.Replay{Proof: *s.proof}, true
}

// PrepareSent says that this replica sent REPLAY-PREPARE.
func (s *State) PrepareSent(m *wire.ReplayVote) bool {
	if m.View != s.view {
		return m.View < s.view
	}
	s.prepared = true
	return s.replay != nil && s.chosen == m.Replay
}

// CommitSent says that this replica sent REPLAY-COMMIT: it carries what it committed to into later views.
func (s *State) CommitSent(m *wire.ReplayVote) bool {
	if m.View != s.view {
		return m.View < s.view
	}
	s.committed = true
	r := s.choice()
	list := s.prepares.forReplay(m.Replay, s.cfg.Group.Quorum())
	if r == nil || r.digest != m.Replay || list == nil {
		return false
	}
	s.carried = &wire.Carried{Resolution: r.resolution, Bindings: r.bindings, Prepares: list}
	return true
}

// Challenged reports whether the leader owes an answer to a proof that this replica has.
func (s *State) Challenged() bool {
	return s.active && s.proof != nil && s.replay == nil && s.cfg.Group.Leader(s.view) != s.cfg.Self
}

// Replayed reports whether the leader's REPLAY is here and the view is not installed.
func (s *State) Replayed() bool { return s.active && s.replay != nil }

// Committed reports whether this replica has committed to the leader's REPLAY in this change: what it brought into the
// change counts no more.
func (s *State) Committed() bool { return s.committed }

// Reconsider does what is due and this replica has not done: an earlier version of the program may have decided
// otherwise.
func (s *State) Reconsider(out *effect.Output) {
	if !s.active {
		return
	}
	s.collect(out)
	if s.proof != nil && s.replay == nil && s.cfg.Group.Leader(s.view) == s.cfg.Self {
		s.choose(out)
	}
}
