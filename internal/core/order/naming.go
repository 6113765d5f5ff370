package order

import (
	"math"
	"slices"

	"github.com/primebft/prime/internal/clock"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/group"
	"github.com/primebft/prime/internal/wire"
)

// How a leader names offers, and how proposals with offers get around (docs/adr/0047-offered-requests.md).

// Offers are the requests that a leader may name.
type Offers interface {
	// Offer is that of a number; nil if there is none.
	Offer(origin group.ID, seq uint64) *wire.Envelope
}

// naming is what a leader needs to name offers. None of it is remembered.
type naming struct {
	clocks   []*wire.Envelope // the latest CLOCK of each replica
	offers   []*wire.Envelope // what the next proposal names
	underway []namedBytes     // own proposals with offers that are not ordered, oldest first
}

type namedBytes struct {
	ordinal uint64
	bytes   int
}

// OnClock keeps the latest CLOCK of a replica.
func (s *State) OnClock(env *wire.Envelope) {
	if old := &s.naming.clocks[env.Sender.Index()]; *old == nil || timeIn(*old) < timeIn(env) {
		*old = env
	}
}

// choose finds what the next proposal would name. Lanes take turns, so that no origin fills it.
func (s *State) choose(rows wire.Rows, offers Offers) {
	g, c := s.cfg.Group, &s.naming
	if c.offers = c.offers[:0]; s.cfg.NamedBytes == 0 || !s.mayPropose() {
		return
	}
	c.underway = slices.DeleteFunc(c.underway, func(p namedBytes) bool { return s.isOrdered(p.ordinal) })
	room := s.cfg.OwnNamedBytes
	for _, p := range c.underway {
		room -= p.bytes
	}
	base, time := s.base(), clockOf(g, c.clocks, clockOf(g, rows, math.MinInt64))
	for turn, open := uint64(1), g.All(); open != 0; turn++ {
		for k := range base {
			i := (k + int(s.next%uint64(len(base)))) % len(base)
			origin, seq := group.FromIndex(i), max(base[i].Seq, s.eligible[i].Seq)+turn
			e := offers.Offer(origin, seq)
			if !open.Has(origin) || e == nil || len(e.Raw) > room || len(c.offers) == wire.MaxOffers ||
				seq-base[i].Seq > uint64(s.cfg.InFlight) || time < e.Msg.(*wire.PreorderRequest).NotBefore {
				open = open.Without(origin)
				continue
			}
			c.offers, room = append(c.offers, e), room-len(e.Raw)
		}
	}
}

// name puts what was chosen into a proposal, and f+1 CLOCKs if these give a later time than its rows.
func (s *State) name(m *wire.PrePrepare) {
	g, c := s.cfg.Group, &s.naming
	if len(c.offers) == 0 {
		return
	}
	m.Offers, c.offers = c.offers, nil
	c.underway = append(c.underway, namedBytes{m.Ordinal, m.NamedBytes()})
	time := clockOf(g, c.clocks, math.MinInt64)
	if time <= Time(g, m.Rows, math.MinInt64) {
		return
	}
	for _, e := range c.clocks {
		if e != nil && timeIn(e) >= time && len(m.Clocks) < g.OneCorrect() {
			m.Clocks = append(m.Clocks, e)
		}
	}
}

// hasRoom reports whether the offers of the next proposal may be accepted now. Others may need them from this replica,
// and all later ordinals wait for that: so a leader can have only so much under way.
func (s *State) hasRoom(m *wire.PrePrepare) bool {
	bytes := m.NamedBytes()
	for o := s.executed + 1; bytes > 0 && o <= s.accepted; o++ {
		if at := s.slots.At(o); !at.ordered && at.round.proposal != nil {
			bytes += at.round.proposal.Msg.(*wire.PrePrepare).NamedBytes()
		}
	}
	return bytes <= 2*s.cfg.NamedBytes
}

// floods reports whether a proposal is passed on to everybody unasked. Of a large one that would be most of all traffic.
func (s *State) floods(m *wire.PrePrepare) bool { return m.NamedBytes() <= s.cfg.FloodBytes }

// ask asks a voter for the proposal that it has voted for, which is not the one that is here. Of f+k+1 voters one
// answers. If there are two proposals, that convicts the leader.
func (s *State) ask(at *slot, vote *wire.Envelope, out *effect.Output) {
	r := &at.round
	if s.cfg.NamedBytes == 0 || out.Past || at.ordered || vote.Sender == s.cfg.Self || r.asked.Has(vote.Sender) ||
		r.asked.Len() == s.cfg.Group.Rank() {
		return
	}
	r.asked = r.asked.With(vote.Sender)
	m := &wire.Recall{Digests: []wire.Digest{proposalOf(vote)}}
	out.Sends = append(out.Sends, effect.Send{To: group.SetOf(vote.Sender), Class: wire.Bounded, Msg: m})
}

// askAgain asks for proposals of ordinals that were known of before an instant: question or answer may be lost.
func (s *State) askAgain(before clock.Instant, out *effect.Output) {
	for o := s.executed + 1; s.cfg.NamedBytes > 0 && o <= s.farthest(); o++ {
		at := s.slots.At(o)
		if at == nil || at.seen > before {
			continue
		}
		r := &at.round
		r.asked = 0
		for _, vote := range r.votes {
			if vote != nil && (r.proposal == nil || proposalOf(vote) != r.proposal.Digest) {
				s.ask(at, vote, out)
			}
		}
	}
}

// PassOn is a recent proposal that this replica has not flooded, for a replica that asks for it the first time; else
// nil.
func (s *State) PassOn(digest wire.Digest, to group.ID) *wire.Envelope {
	for o := s.high; o > s.slots.Base() && o+uint64(s.cfg.Ahead) > s.executed; o-- {
		at := s.slots.At(o)
		if at == nil || at.passed.Has(to) {
			continue
		}
		for _, p := range [...]*wire.Envelope{at.round.proposal, at.proposal} {
			if p != nil && p.Digest == digest && !s.floods(p.Msg.(*wire.PrePrepare)) {
				at.passed = at.passed.With(to)
				return p
			}
		}
	}
	return nil
}
