package suspect

import (
	"time"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// sendPing starts the measurement of the round trips to all others.
func (s *State) sendPing(now clock.Instant, out *effect.Output) {
	if s.pingAt = now.Add(s.cfg.Ping); s.idle {
		s.pingAt = max(s.pingAt, now.Add(IdlePing))
	}
	s.pinged++
	s.pings[s.pinged%uint64(len(s.pings))] = ping{seq: s.pinged, at: now}
	if s.normal && s.leader() != s.cfg.Self {
		s.unanswered = min(s.unanswered, now)
	}
	to := s.cfg.Group.Others(s.cfg.Self)
	out.Sends = append(out.Sends, effect.Send{To: to, Class: wire.Timely, Msg: &wire.Ping{View: s.view, Seq: s.pinged}})
}

// leaderProposed counts a newly accepted proposal as the leader's answer to all pings so far. Pings only detect a
// silent leader while no challenge does. A PONG waits for the leader's disk and a proposal need not, so late PONGs of
// a leader that keeps proposing delay no update.
func (s *State) leaderProposed(accepted uint64) {
	if accepted > s.accepted {
		s.answered, s.unanswered = s.pinged, clock.Never
	}
	s.accepted = accepted
}

// mostPongs is how many pings of one peer are answered in a Ping interval: a correct one pings once in its own, and once more when
// a view begins.
const mostPongs = 16

// OnPing answers at once, within limits: an answer has to be signed.
func (s *State) OnPing(now clock.Instant, env *wire.Envelope, out *effect.Output) {
	m := env.Msg.(*wire.Ping)
	if m.View != s.view || env.Sender == s.cfg.Self {
		return
	}
	a := &s.answers[env.Sender.Index()]
	if now >= a.until {
		*a = answers{until: now.Add(s.cfg.Ping)}
	}
	if a.count++; a.count > mostPongs {
		return
	}
	pong := &wire.Pong{View: s.view, Dest: env.Sender, Seq: m.Seq}
	out.Sends = append(out.Sends, effect.Send{To: group.SetOf(env.Sender), Class: wire.Timely, Msg: pong})
}

// OnPong ends the measurement of a round trip and tells the other end, once for each ping.
func (s *State) OnPong(now clock.Instant, env *wire.Envelope, out *effect.Output) {
	m := env.Msg.(*wire.Pong)
	p := &s.pings[m.Seq%uint64(len(s.pings))]
	if m.View != s.view || m.Dest != s.cfg.Self || env.Sender == s.cfg.Self || p.seq != m.Seq || p.seq == 0 {
		return
	}
	trip := max(0, now.Sub(p.at))
	if s.normal && env.Sender == s.leader() && m.Seq > s.answered { // the first answer to each, and none out of order
		s.measure(trip)
		s.answered, s.unanswered = m.Seq, clock.Never
		if m.Seq < s.pinged {
			s.unanswered = s.pings[(m.Seq+1)%uint64(len(s.pings))].at
		}
	}
	if p.by.Has(env.Sender) {
		return
	}
	if p.by = p.by.With(env.Sender); p.by.Len()+1 == s.cfg.Group.Quorum() {
		s.quorumAnswered(p, trip)
	}
	measured := &wire.RoundTrip{View: s.view, Dest: env.Sender, Nanos: uint64(trip)}
	out.Sends = append(out.Sends, effect.Send{To: group.SetOf(env.Sender), Class: wire.Bounded, Msg: measured})
}

// OnRoundTrip notes what another replica measured to this one. Only the lowest counts; it reports whether this one is.
func (s *State) OnRoundTrip(env *wire.Envelope) bool {
	m := env.Msg.(*wire.RoundTrip)
	return m.View == s.view && m.Dest == s.cfg.Self && env.Sender != s.cfg.Self && lower(s.trips, env.Sender, m.Nanos)
}

// OnBound notes what another replica would achieve as leader. Only its lowest word counts; it reports whether this one
// is.
func (s *State) OnBound(env *wire.Envelope) bool {
	m := env.Msg.(*wire.Bound)
	return m.View == s.view && lower(s.bounds, env.Sender, m.Nanos)
}

// lower takes a peer's duration if it is lower than what is known of that peer, and reports whether it is.
func lower(known []time.Duration, of group.ID, nanos uint64) bool {
	i, d := of.Index(), duration(nanos)
	if d >= known[i] {
		return false
	}
	known[i] = d
	return true
}

// OnTurnaround notes what another replica says of the leader. Its newest word counts, in whatever order they come: otherwise
// whoever repeats an old one could hide or revive what it said.
func (s *State) OnTurnaround(env *wire.Envelope) {
	i := env.Sender.Index()
	if m := env.Msg.(*wire.Turnaround); m.View == s.view && m.Number > s.numbers[i] {
		s.reported[i], s.numbers[i] = duration(m.Nanos), m.Number
		s.wanted = true
	}
}

// duration is a peer's number of nanoseconds, whatever it is.
func duration(nanos uint64) time.Duration { return time.Duration(min(nanos, uint64(unknown-1))) }

// OwnRoundTrip returns the round trip within which a quorum reaches this replica; very large if it is not known.
func (s *State) OwnRoundTrip() time.Duration { return s.rank(s.trips, true) }
