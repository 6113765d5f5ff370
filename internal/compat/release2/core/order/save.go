package order

import (
	"github.com/primebft/prime/internal/core/section"
	"github.com/primebft/prime/internal/proto/wire"
)

// version of the section of ordering.
const version = 1

// Save writes what has to be remembered: of executed ordinals what proves them to others; of later ones the proposals,
// the votes of all and our own, and the certificates of earlier views; and what this replica has proposed.
func (s *State) Save(w *section.Writer) {
	w.Begin(section.Order, version)
	defer w.End()
	w.Flags(s.installed)
	for _, v := range [...]uint64{s.view, s.start, s.certified, s.executed, s.landed, s.accepted, s.known, s.high, s.next,
		s.slots.Base()} {
		w.Uint(v)
	}
	w.Vector(s.chain)
	w.Vector(s.proposed)
	w.Count(len(s.windows))
	for _, window := range s.windows {
		w.Message(window)
	}
	last := s.slots.Base()
	for o := last + 1; o <= max(s.farthest(), s.high); o++ {
		if at := s.slots.At(o); at != nil && at.holds() {
			w.Uint(o - last)
			last = o
			at.save(w, o <= s.executed, o <= s.accepted)
		}
	}
	w.Uint(0)
}

// holds reports whether anything is known of an ordinal but that it exists.
func (at *slot) holds() bool {
	return at.ordered || at.round.votes != nil || at.best != nil || len(at.known) > 0
}

func (at *slot) save(w *section.Writer, executed, accepted bool) {
	r := &at.round
	w.Flags(at.ordered, at.bound, at.learned, r.announced, r.committed, r.votes != nil)
	if accepted {
		w.Vector(at.eligible)
	}
	if at.bound {
		w.Digest(at.binding)
	}
	w.Envelope(at.proposal)
	w.Envelopes(at.commits)
	if executed {
		return // what was said of it before counts no more
	}
	w.Envelopes(at.known)
	if r.votes != nil {
		w.Envelope(r.proposal)
		w.Envelopes(r.votes)
	}
	var best []*wire.Envelope
	if at.best != nil {
		best = at.best.Prepares
	}
	w.Envelopes(best)
}
