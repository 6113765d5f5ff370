package core

import (
	"time"

	"github.com/primebft/prime/internal/clock"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/core/preorder"
	"github.com/primebft/prime/internal/core/session"
	"github.com/primebft/prime/internal/group"
	"github.com/primebft/prime/internal/wire"
)

// ClockEvery is how often a replica sends the leader a CLOCK. Without recent ones the leader could not name the first
// offer after a quiet time.
const ClockEvery = preorder.TimeLag / 2

// OfferWait is how long an origin waits at most for the leader to name an offer. Where leaders are not judged there is
// no floor, and it waits as long as for any answer.
func (t *Timing) OfferWait() time.Duration {
	if t.Suspect.Ping == 0 {
		return clock.Patience
	}
	return t.Suspect.Floor
}

// followLeader tells preordering whom to offer requests to, and that leader what time it is.
func (r *Replica) followLeader(now clock.Instant, out *effect.Output) {
	if r.cfg.Rules < OfferRules {
		return
	}
	leader := preorder.Leader{Accepted: r.order.Accepted()[r.cfg.Self.Index()].Seq, Longest: r.cfg.Timing.OfferWait()}
	usual, _ := r.suspect.Usual()
	leader.Usual = min(usual, leader.Longest)
	if r.order.Installed() {
		leader.ID = r.order.Leader()
	}
	r.preorder.Follow(now, leader)
	if now >= r.clockDeadline() {
		r.clockAt = now.Add(ClockEvery)
		m := &wire.Clock{Time: r.cfg.Wall + int64(now)}
		out.Sends = append(out.Sends, effect.Send{To: group.SetOf(r.order.Leader()), Class: wire.Bounded, Msg: m})
	}
}

// clockDeadline is when the next CLOCK is sent. The leader needs none of its own: f+1 others are correct.
func (r *Replica) clockDeadline() clock.Instant {
	if r.cfg.Rules < OfferRules || r.order.Leader() == r.cfg.Self {
		return clock.Never
	}
	return r.clockAt
}

// needsFreshTime reports whether an update would do harm at an ordered time that is too early: it would be refused for
// good, or end the epoch by a change that has expired. A lying origin can put any time into an offer. So such an update
// counts for nothing in one, and correct origins offer none.
func (r *Replica) needsFreshTime(u *wire.Update, ordered int64) bool {
	return session.TooFarAhead(u.Seq, ordered) || r.decides != nil && r.decides(u.Payload, min(ordered, r.time))
}
