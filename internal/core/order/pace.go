package order

import (
	"time"

	"github.com/primebft/prime/internal/proto/clock"
)

// A leader with nothing in flight waits only half of Config.Propose (docs/adr/0068-speed.md). A longer interval
// or a larger group means that ordinals are expensive, and then the whole interval applies.
const (
	promptInterval = 2 * time.Millisecond // longest Config.Propose that is shortened
	promptReplicas = 14                   // largest group in which it is
)

// proposeAt is when the next proposal may be made. If rows make a request eligible, the leader does not wait for more
// offers, because its turnaround time is being measured.
func (s *State) proposeAt() clock.Instant {
	at := s.propose.Next()
	if !s.base().Covers(s.eligible) {
		return at
	}
	if s.prompt() {
		at = at.Add(-s.cfg.Propose / 2)
	}
	if c := &s.naming.company; c.missing {
		return max(at, c.until)
	}
	return at
}

// prompt reports whether a proposal of offers may follow its predecessor early. All earlier ones must be executed, not
// only ordered: otherwise early proposals could fill the ordinal window, which the latency bound does not allow for.
func (s *State) prompt() bool {
	return s.next == s.executed+1 && s.cfg.Propose <= promptInterval && s.cfg.Group.N() <= promptReplicas
}
