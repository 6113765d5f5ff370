package viewchange

import (
	"testing"

	"github.com/primebft/prime/internal/proto/wire"
)

// TestNeeds: a replica keeps the proposals of what it carries, and while a change is under way those of its reports.
func TestNeeds(t *testing.T) {
	t.Parallel()
	s := &State{carried: &wire.Carried{Bindings: wire.Bindings{{1}}}, reports: []*wire.Report{nil,
		{Carried: &wire.Carried{Bindings: wire.Bindings{{2}}}},
		{Prepared: []wire.Prepared{{Vote: wire.Vote{Proposal: wire.Digest{3}}}}}}}
	for active, last := range map[bool]byte{false: 1, true: 3} {
		s.active = active
		for b := byte(1); b <= 4; b++ {
			if got := s.Needs(wire.Digest{b}); got != (b <= last) {
				t.Errorf("a change is under way: %v; proposal %d is needed: %v", active, b, got)
			}
		}
	}
}
