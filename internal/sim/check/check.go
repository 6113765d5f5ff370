package check

import (
	"time"

	"github.com/primebft/prime/internal/engine/bound"
	"github.com/primebft/prime/internal/proto/wire"
)

// AfterFaults returns the latency bound for a checker that does not follow view changes. It allows for a restarted
// replica that abstains, and for f+k faulty or stopped leaders in a row. On equal links no other leader is replaced.
func AfterFaults(s bound.Settings, d bound.Delays) time.Duration {
	t := bound.Compute(s, d)
	return t.Across(s.Group.F()+s.Group.K()) + t.Abstention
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

// KeyOf returns the name of an update.
func KeyOf(u *wire.Update) UpdateKey { return UpdateKey{u.Client, u.Seq} }
