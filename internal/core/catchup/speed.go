package catchup

import (
	"time"

	"github.com/primebft/prime/internal/proto/group"
)

const (
	ordinalBytes = 64 // that an ordinal counts without its requests
	slowFactor   = 4  // a peer that is this much slower than another is avoided
)

// speed is what a peer's answers have contributed, and how long this replica has waited for them.
type speed struct {
	gained int64 // verified bytes that were new
	waited time.Duration
	full   time.Duration // that its last full answer took; 0 if it has given none
}

// rate returns bytes per second.
func (s speed) rate() int64 { return s.gained * 1000 / (s.waited.Milliseconds() + 1) }

// outpaced reports whether another peer has been much faster in this round. Timeouts alone would let a Byzantine peer
// set the pace, with answers that are nearly empty or arrive just in time.
func (s *State) outpaced(id group.ID) bool {
	own := s.peers[id.Index()].speed
	if own.waited < s.firstWait()/4 {
		return false
	}
	for other := range s.able(s.executed).All() {
		if s.peers[other.Index()].speed.rate() > slowFactor*own.rate() {
			return true
		}
	}
	return false
}

// secondWait returns how long execution waits for a peer's answer before another is asked for the same. On a slow
// link all answers take long, and each would be sent twice. Only the other peers' answers count, and of these the
// fastest, so a Byzantine peer gains no time.
func (s *State) secondWait(asked group.ID) time.Duration {
	var fastest time.Duration
	for other := range s.givers.Minus(s.liars).Without(asked).All() {
		switch p := &s.peers[other.Index()]; {
		case p.speed.full == 0 && !p.slow:
			return s.firstWait() / 4 // it may be fast
		case p.speed.full > 0 && (fastest == 0 || p.speed.full < fastest):
			fastest = p.speed.full
		}
	}
	return max(s.firstWait()/4, 2*fastest)
}
