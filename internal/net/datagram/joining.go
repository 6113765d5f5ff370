package datagram

import (
	"time"

	"github.com/primebft/prime/internal/proto/clock"
)

// Some systems and network cards lose or damage datagrams that were given to them in one call, and say nothing of it:
// Linux 7.0 to 7.1.4 with many cards. Single ones arrive. Nobody but the receiver sees that, so the sender judges by
// what is acknowledged: when much gets lost it sends one by one for a moment, and goes on so if that was the reason.

const (
	judgedBy    = 32          // segments that arrived or got lost, after which the sender judges
	apartFor    = time.Hour   // how long datagrams leave one by one, before joining is tried again
	joinedAgain = time.Minute // after joining was not the reason, before it is suspected again
)

// joining is whether datagrams may leave in one call.
type joining struct {
	apart         bool          // they leave one by one
	proven        bool          // because joined ones get lost
	until         clock.Instant // when that ends; or until when joining is not suspected
	arrived, lost int           // of the segments that left as they do now
}

// Joins reports whether datagrams may leave in one call.
func (s *Shared) Joins(now clock.Instant) bool {
	if j := &s.joining; j.proven && now >= j.until {
		*j = joining{}
	}
	return !s.joining.apart
}

// LosesJoined reports whether datagrams leave one by one because joined ones get lost.
func (s *Shared) LosesJoined() bool { return s.joining.proven }

// judge takes what became of a segment; apart says how it left.
func (j *joining) judge(now clock.Instant, apart, lost bool) {
	if apart != j.apart || j.proven || !j.apart && now < j.until {
		return
	}
	if lost {
		j.lost++
	} else {
		j.arrived++
	}
	switch all := j.arrived + j.lost; {
	case all < judgedBy:
	case !j.apart:
		*j = joining{apart: 4*j.lost >= all}
	case 8*j.lost < all:
		*j = joining{apart: true, proven: true, until: now.Add(apartFor)}
	default:
		*j = joining{until: now.Add(joinedAgain)}
	}
}
