package checkpoint

import (
	"slices"

	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// Tally is the votes for one ordinal beyond the stable checkpoint.
type Tally struct {
	Ordinal uint64
	Groups  []group.Set // the voters of each digest, largest first
	Missing group.Set   // replicas whose vote is not known

	Own      wire.Digest // zero if this replica has not voted
	Dissent  bool        // more than f votes differ from Own, so f Byzantine replicas cannot be the only cause
	Outvoted bool        // f+1 of them are equal
	NoQuorum bool        // no digest can get a quorum's votes any more
}

// Tally counts the votes for an ordinal. Only the first vote of each replica counts.
func (s *State) Tally(ordinal uint64) Tally {
	g := s.cfg.Group
	t, counted := Tally{Ordinal: ordinal}, group.Set(0)
	var own group.Set
	for _, list := range s.votes {
		for _, e := range list {
			if m := e.Msg.(*wire.Checkpoint); m.Ordinal == ordinal && !counted.Has(e.Sender) {
				voters := s.voters(m)
				if t.Groups, counted = append(t.Groups, voters), counted|voters; voters.Has(s.cfg.Self) {
					t.Own, own = m.Digest, voters
				}
			}
		}
	}
	slices.SortStableFunc(t.Groups, func(a, b group.Set) int { return b.Len() - a.Len() })
	t.Missing = g.All() &^ counted
	t.NoQuorum = len(t.Groups) > 0 && t.Groups[0].Len()+t.Missing.Len() < g.Quorum()
	t.Dissent = own != 0 && (counted&^own).Len() >= g.OneCorrect()
	t.Outvoted = t.Dissent && slices.ContainsFunc(t.Groups, func(other group.Set) bool {
		return other != own && other.Len() >= g.OneCorrect()
	})
	return t
}

// OwnVotes returns the ordinals of this replica's votes beyond the stable checkpoint, in ascending order.
func (s *State) OwnVotes() (ordinals []uint64) {
	for _, e := range s.votes[s.cfg.Self.Index()] {
		ordinals = append(ordinals, e.Msg.(*wire.Checkpoint).Ordinal)
	}
	return ordinals
}
