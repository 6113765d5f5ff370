package suspect

import (
	"time"

	"github.com/primebft/prime/internal/proto/clock"
)

// stuck is the first ordinal that is accepted and not ordered. A leader can propose in time and still keep a quorum
// from voting, so the wait for the votes counts as its turnaround too.
//
// A correct leader cannot make others vote. Therefore the wait counts only while a quorum answers every ping, and
// only beyond a share of the Window and the time to retransmit a lost vote.
type stuck struct {
	ordinal uint64 // 0: there is none
	since   clock.Instant
	ping    uint64 // the last ping that a quorum has answered in time during the wait
}

// follow restarts the timer when the first ordinal that is not ordered changes.
func (u *stuck) follow(now clock.Instant, accepted, ordered uint64) {
	switch {
	case accepted <= ordered:
		*u = stuck{}
	case u.ordinal != ordered+1:
		*u = stuck{ordinal: ordered + 1, since: now}
	}
}

// quorumAnswered counts the wait up to a ping that a quorum has just answered. If the ping before had no such answer,
// the timer restarts. The leader does not judge itself.
func (s *State) quorumAnswered(p *ping, trip time.Duration) {
	u, allowed := &s.stuck, max(s.cfg.Window/shortageShare, 2*s.cfg.Retransmit)
	if u.ordinal == 0 || !s.normal || s.leader() == s.cfg.Self || p.seq <= u.ping || trip > allowed {
		return
	}
	if p.seq != u.ping+1 {
		u.since = max(u.since, p.at)
	}
	u.ping = p.seq
	s.measure(p.at.Sub(u.since) - allowed)
}
