package preorder

import (
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/core/section"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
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

// Load makes the state of a replica that remembers a section, at an instant.
func Load(cfg Config, now clock.Instant, from *section.Sections) (*State, error) {
	r, err := from.Of(section.Preorder, version)
	if err != nil {
		return nil, err
	}
	s := New(cfg)
	s.rows, s.version = r.ByReplica(wire.KindSummary), 1
	s.sent, s.number, s.lastTime, s.summarized = r.Place(), r.Place(), r.Int(), r.Vector()
	for range r.Count(len(wire.Update{}.Client)) {
		s.Take([]wire.Update{r.Update()})
	}
	var out effect.Output
	for i := range s.lanes {
		s.load(now, i, r)
		s.rise(i, &out)
		base := s.lanes[i].slots.Base()
		r.Check(base <= s.lanes[i].executed && s.lanes[i].executed <= s.lanes[i].preordered)
		s.lanes[i].acked = min(max(s.lanes[i].acked, base), s.lanes[i].held) // so that the next request to ack is held
		s.lanes[i].want(s.lanes[i].top)                                      // who waited for what is forgotten
	}
	s.lanes[cfg.Self.Index()].want(s.sent)
	self := s.lanes[cfg.Self.Index()].executed
	r.Check(s.sent >= self && s.sent-self <= uint64(max(leastGap, 4*cfg.Ahead)))
	s.fetchAt = now
	return s, r.Done()
}

// leastGap is for how many numbers of a lane of which nothing is known there is room in any case.
const leastGap = 1 << 16

func (s *State) load(now clock.Instant, i int, r *section.Reader) {
	l := &s.lanes[i]
	base := r.Place()
	l.slots.Advance(base)
	l.executed, l.acked, l.top = r.Place(), r.Place(), base
	l.held, l.preordered = base, base
	most := uint64(max(leastGap, 4*s.cfg.Ahead)) // a later program may take less ahead than the one that wrote this
	for seq, count := base, uint64(0); ; count++ {
		step := r.Uint()
		if step == 0 {
			return
		}
		if seq += step; step > most || seq-base > count+most {
			r.Check(false)
			return
		}
		at := l.slots.Make(seq)
		at.load(r)
		at.seen, at.askAt, l.top = max(now, 1), now.Add(s.cfg.Fetch), seq
		r.Check(at.request == nil || at.request.Sender == group.FromIndex(i) &&
			at.request.Msg.(*wire.PreorderRequest).Seq == seq)
	}
}

func (at *slot) load(r *section.Reader) {
	var other, open bool
	r.Flags(&at.bound, &other, &open)
	at.request = r.Envelope(wire.KindPreorderRequest)
	r.Check(at.request != nil || other || !at.bound)
	if other {
		at.digest = r.Digest()
	} else if at.bound && at.request != nil {
		at.digest = at.request.Digest
	}
	if !open {
		return
	}
	for range r.Count(3) {
		var t tally
		var same bool
		if r.Flags(&same); !same {
			t.digest = r.Digest()
		} else if at.request != nil {
			t.digest = at.request.Digest
		}
		t.ackers, t.certified = r.Set(), r.Set()
		at.tallies = append(at.tallies, t)
		at.twice = at.twice.Union(at.voted.Intersect(t.ackers))
		at.voted = at.voted.Union(t.ackers)
	}
}
