package preorder

import (
	"github.com/primebft/prime/internal/core/section"
)

// version of the section of preordering.
const version = 1

// Save writes what has to be remembered: the requests that are here, who acknowledged what of those that are not
// executed, and what this replica has introduced and summarised itself.
func (s *State) Save(w *section.Writer) {
	w.Begin(section.Preorder, version)
	defer w.End()
	w.Envelopes(s.rows)
	w.Uint(s.sent)
	w.Uint(s.number)
	w.Int(s.lastTime)
	w.Vector(s.summarized)
	waiting := s.pending
	if s.TransferWaits() { // whoever starts decides anew whether it wants one
		waiting = waiting[1:]
	}
	w.Count(len(waiting))
	for i := range waiting {
		w.Update(&waiting[i])
	}
	for i := range s.lanes {
		l := &s.lanes[i]
		w.Uint(l.slots.Base())
		w.Uint(l.executed)
		w.Uint(l.acked)
		last := l.slots.Base()
		for seq := last + 1; seq <= l.top; seq++ {
			if at := l.slots.At(seq); at != nil && at.holds() {
				w.Uint(seq - last)
				last = seq
				at.save(w, seq > l.executed)
			}
		}
		w.Uint(0)
	}
}

// holds reports whether anything is known of a number but that it exists.
func (at *slot) holds() bool { return at.request != nil || at.bound || len(at.tallies) > 0 }

func (at *slot) save(w *section.Writer, open bool) {
	other := at.bound && (at.request == nil || at.request.Digest != at.digest)
	w.Flags(at.bound, other, open)
	w.Envelope(at.request)
	if other {
		w.Digest(at.digest)
	}
	if !open {
		return // a quorum has it, and nobody counts any more
	}
	w.Count(len(at.tallies))
	for k := range at.tallies {
		t := &at.tallies[k]
		same := at.request != nil && t.digest == at.request.Digest
		if w.Flags(same); !same {
			w.Digest(t.digest)
		}
		w.Set(t.ackers)
		w.Set(t.certified)
	}
}

// TransferWaits reports whether a transfer point waits to be introduced.
func (s *State) TransferWaits() bool { return len(s.pending) > 0 && s.pending[0].TransferPoint() }
