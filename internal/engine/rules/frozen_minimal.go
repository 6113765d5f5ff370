//go:build prime_minimal

package rules

import "github.com/primebft/prime/internal/core/session"

// release1Rules returns nil, so Of refuses protocol version 1.
func release1Rules() *Rules { return nil }

// sinceRelease2 returns nil, so Of refuses protocol version 2. The current core could run it, but such a cluster may
// have a WAL that only the core of release 2 can replay, and opening a WAL to find out can already modify it.
func sinceRelease2(*Rules) *Rules { return nil }

func release1Sessions([]byte, int) (floor uint64, clients []session.Memory, err error) {
	return 0, nil, CanCarry(1)
}
