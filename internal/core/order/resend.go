package order

import (
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// Resend answers a peer that dropped the messages of the ordinals (after, last] because they were beyond its window.
// Each ordinal is sent once to each peer in a view: the proof if it is ordered, otherwise the messages that this
// replica has sent for it. Proofs stop after credit bytes, because STATUS brings them too. It returns their bytes.
func (s *State) Resend(peer group.ID, after, last uint64, credit int, out *effect.Output) (bytes int) {
	var sent *wire.Window
	for o := after + 1; o <= min(last, s.high); o++ {
		at := s.slots.At(o)
		// An ordinal that was learned by catch-up, or installed with a checkpoint, has no proof at this replica.
		if at == nil || at.learned || o == s.landed || at.resent.Has(peer) || at.ordered && bytes >= credit {
			continue
		}
		at.resent = at.resent.With(peer)
		if at.ordered {
			bytes += s.prove(o, at, group.SetOf(peer), &sent, out)
		} else {
			s.resendRound(&at.round, group.SetOf(peer), out)
		}
	}
	return bytes
}

// resendRound sends the proposal, if this replica has made or flooded it, and this replica's votes. The receiver of a
// vote recalls a proposal that is not flooded.
func (s *State) resendRound(r *round, to group.Set, out *effect.Output) {
	if r.proposal == nil {
		return
	}
	if m := r.proposal.Msg.(*wire.PrePrepare); s.leads() || s.floods(m) && s.nearTurn(m.Ordinal) {
		out.Sends = append(out.Sends, effect.Send{To: to, Class: wire.Bounded, Signed: r.proposal})
	}
	self := s.cfg.Self.Index()
	for _, own := range [...]*wire.Envelope{r.votes[self], r.votes[s.cfg.Group.N()+self]} {
		if own != nil {
			out.Sends = append(out.Sends, effect.Send{To: to, Class: wire.Bounded, Signed: own})
		}
	}
}

// Visits counts the slots that have been looked up.
func (s *State) Visits() uint64 { return s.slots.Visits() }
