package preorder

import (
	"time"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/wire"
)

// restateEvery is how often a summary is sent that adds only what was executed by name. Nobody waits for one. It keeps
// ordered time close to the clocks, and tells the others how much this replica has said.
const restateEvery = 100 * time.Millisecond

// summarizeAt is when the next summary is sent; Never if it would add nothing.
func (s *State) summarizeAt() clock.Instant {
	at := clock.Never
	for i := range s.lanes {
		switch l := &s.lanes[i]; {
		case l.preordered <= s.summarized[i].Seq:
		case l.preordered > l.named:
			return s.summary.Next()
		default:
			at = max(s.summary.Next(), s.restateAt)
		}
	}
	return at
}

// sendSummary tells all up to where this replica has preordered. Its own copy comes back and becomes its row.
func (s *State) sendSummary(now clock.Instant, out *effect.Output) {
	vector, _ := s.Vectors()
	s.summarized = vector
	s.number++
	// The time may decrease: a clock that was corrected must not go on counting as ahead.
	s.lastTime = s.cfg.Wall + int64(now)
	s.summary.Done(now.Add(s.offers.leader.Pause))
	s.restateAt = now.Add(restateEvery + 4*s.offers.leader.Pause)
	m := &wire.Summary{Number: s.number, Time: s.lastTime, Vector: vector}
	out.Sends = append(out.Sends, effect.Send{To: s.cfg.Group.All(), Class: wire.Bounded, Msg: m})
}

// Proposed says that a proposal has this summary of ours as a row: it answers all up to it.
func (s *State) Proposed(own *wire.Summary) {
	s.summary.Answer(int(s.number - own.Number))
}

// OnSummary handles a PO-SUMMARY, whether it came alone or as a row of a matrix: it becomes the row of its sender if it is
// newer. Two that a correct replica would not both sign are evidence.
func (s *State) OnSummary(env *wire.Envelope, out *effect.Output) {
	i := env.Sender.Index()
	old := s.rows[i]
	if old != nil && old.Digest == env.Digest {
		return
	}
	m := env.Msg.(*wire.Summary)
	if !s.current(m) {
		drop(out, env.Sender, "summary of another incarnation")
		return
	}
	if old != nil {
		om := old.Msg.(*wire.Summary)
		if Inconsistent(m, om) {
			out.Evidence = append(out.Evidence, wire.Evidence{First: old, Second: env})
			return
		}
		if m.Number < om.Number {
			return
		}
	}
	s.rows[i] = env
	s.version++
	out.Changed()
}

// current reports whether a summary names only the current incarnations.
func (s *State) current(m *wire.Summary) bool {
	for c, p := range m.Vector {
		if p.Seq != 0 && p.Incarnation != s.cfg.Incarnations[c] {
			return false
		}
	}
	return true
}

// Inconsistent reports whether no correct replica would sign both of two different summaries of one incarnation: numbers are
// used once, and vectors rise with them.
func Inconsistent(a, b *wire.Summary) bool {
	switch {
	case a.Number < b.Number:
		return !b.Vector.Covers(a.Vector)
	case a.Number > b.Number:
		return !a.Vector.Covers(b.Vector)
	default:
		return true
	}
}

// Advances reports whether a summary, which may be nil, raises an entry of its sender's row within the window of
// its lane, or proves its sender faulty. A replica can do the former once for each request, and the latter once.
func (s *State) Advances(env *wire.Envelope) bool {
	if env == nil || !s.current(env.Msg.(*wire.Summary)) {
		return false
	}
	row := s.rows[env.Sender.Index()]
	if row == nil {
		return true
	}
	if Inconsistent(env.Msg.(*wire.Summary), row.Msg.(*wire.Summary)) {
		return env.Digest != row.Digest && !s.blacklist.Has(env.Sender)
	}
	for i, old := range row.Msg.(*wire.Summary).Vector {
		if old.Seq < min(env.Msg.(*wire.Summary).Vector[i].Seq, s.horizon(&s.lanes[i])) {
			return true
		}
	}
	return false
}
