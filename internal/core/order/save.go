package order

import (
	"slices"

	"github.com/primebft/prime/internal/core/section"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// version of the section of ordering. Version 2 begins with the ordinal up to which the replica abstains, and only a
// replica that abstains writes it.
const version = 2

// Save writes what has to be remembered: of executed ordinals what proves them to others; of later ones the proposals,
// the votes of all and our own, and the certificates of earlier views; and what this replica has proposed.
func (s *State) Save(w *section.Writer) {
	if s.abstains == 0 {
		w.Begin(section.Order, 1)
	} else {
		w.Begin(section.Order, version)
		w.Uint(s.abstains)
	}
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
	w.Flags(at.ordered, at.bound, at.learned, r.announced, r.committed, r.votes != nil, r.accepted)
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

// Load makes the state of a replica that remembers a section, at an instant.
func Load(cfg Config, now clock.Instant, from *section.Sections) (*State, error) {
	r, err := from.Of(section.Order, version)
	if err != nil {
		return nil, err
	}
	s, base := New(0, cfg), uint64(0)
	if r.Version >= 2 {
		s.abstains = r.Place()
	}
	r.Flags(&s.installed)
	for _, v := range [...]*uint64{&s.view, &s.start, &s.certified, &s.executed, &s.landed, &s.accepted, &s.known, &s.high,
		&s.next, &base} {
		*v = r.Place()
	}
	s.chain, s.proposed = r.Vector(), r.Vector()
	for range r.Count(1) {
		window := section.Message[*wire.Window](r)
		r.Check(window != nil)
		s.windows = append(s.windows, window)
	}
	s.slots.Advance(base)
	s.turns.last = s.executed
	s.planned, s.shown, s.byRows = s.accepted, slices.Clone(s.chain), slices.Clone(s.chain)
	r.Check(base <= s.executed && s.executed <= s.accepted)
	s.loadSlots(now, base, r)
	for o := base + 1; o <= s.accepted && !r.Bad(); o++ {
		at := s.slots.At(o)
		r.Check(at != nil && at.eligible != nil && (at.ordered || o > s.executed))
	}
	return s, r.Done()
}

// leastGap is for how many ordinals of which nothing is known there is room in any case.
const leastGap = 1 << 16

func (s *State) loadSlots(now clock.Instant, base uint64, r *section.Reader) {
	most := uint64(max(leastGap, 4*s.cfg.Ahead)) // a later program may take less ahead than the one that wrote this
	for o, count := base, uint64(0); ; count++ {
		step := r.Uint()
		if step == 0 {
			return
		}
		if o += step; step > most || o-base > count+most {
			r.Check(false)
			return
		}
		at := s.slots.Make(o)
		at.seen = max(now, 1)
		s.load(at, o, r)
	}
}

func (s *State) load(at *slot, o uint64, r *section.Reader) {
	var voted bool
	v := &at.round
	r.Flags(&at.ordered, &at.bound, &at.learned, &v.announced, &v.committed, &voted, &v.accepted)
	if !s.cfg.LateVotes { // release 2 stored only announced, which implies accepted unless the PREPARE was late
		v.accepted = v.accepted || v.announced
	}
	if o <= s.accepted {
		at.eligible = r.Vector()
	}
	if at.bound {
		at.binding = r.Digest()
	}
	at.proposal, at.commits = r.Envelope(wire.KindPrePrepare), r.Envelopes(wire.KindCommit)
	if o <= s.executed {
		return
	}
	at.known = r.Envelopes(wire.KindPrePrepare)
	r.Check(!slices.Contains(at.known, nil))
	if voted {
		proposal := r.Envelope(wire.KindPrePrepare)
		s.loadVotes(v, r)
		if v.votes != nil && proposal != nil {
			v.propound(proposal, s.cfg.Group.N())
			v.prepared = v.prepares >= s.cfg.Group.Prepares()
		}
	}
	if best := r.Envelopes(wire.KindPrepare); len(best) > 0 && !slices.Contains(best, nil) {
		at.best = &wire.Prepared{Vote: best[0].Msg.(*wire.Prepare).Vote, Prepares: best}
	}
}

// loadVotes reads the first PREPARE and the first COMMIT of each replica.
func (s *State) loadVotes(v *round, r *section.Reader) {
	n := s.cfg.Group.N()
	count := r.Count(1)
	if r.Check(count == 2*n); count != 2*n {
		return
	}
	v.votes = make([]*wire.Envelope, 2*n)
	for i := range v.votes {
		kind := wire.KindPrepare
		if i >= n {
			kind = wire.KindCommit
		}
		e := r.Envelope(kind)
		r.Check(e == nil || e.Sender == group.FromIndex(i%n))
		if v.votes[i] = e; e != nil && i >= n {
			v.voters = v.voters.With(e.Sender)
		}
	}
}

// Made is what an ordinal that is held has made eligible; nil if it is not held, or not accepted.
func (s *State) Made(ordinal uint64) wire.Vector {
	if at := s.slots.At(ordinal); at != nil {
		return at.eligible
	}
	return nil
}
