package check

import (
	"time"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// Allowance is how long an update may take where messages need so long, and commits of a log: the terms of
// docs/spec/latency-bound.md. A message that promises something waits for the commit under way, for
// the pause after that, and for its own.
//
// pongHold is how long correct replicas still hold a PONG because of earlier, slower commits. It raises only the limit
// on the leader's turnaround time. The specification's term for an abstaining replica is omitted, which makes the
// allowance stricter.
func Allowance(g group.Group, t *core.Timing, latency, commit, pongHold time.Duration) time.Duration {
	step := latency + 2*commit + 5*time.Millisecond
	s := &t.Suspect
	role := max(s.Floor, 2*step, 2*latency+pongHold)*time.Duration(s.KLat)/1000 + s.Delta
	change := role + s.Check + 12*step
	bad := time.Duration(2*g.F() + g.K() + 1)
	return 10*step + role + bad*change + 2*t.Retransmit
}

// Violation is a promise that the protocol broke.
type Violation struct {
	Seed uint64
	At   time.Duration // since the world began, in its own time
	What string
}

// UpdateKey names an update.
type UpdateKey struct {
	Client wire.ClientID
	Seq    uint64
}
