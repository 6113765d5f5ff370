package rules

import (
	"crypto/sha256"
	"fmt"
	"testing"
	"time"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/core/session"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// TestSessionsOfSmallerShares: r1 has filled its share with numbers far ahead when replicas are added. Under rules 2
// the next epoch begins with what release 2 makes of that, whose replicas take part, and under rules 3 with everything.
func TestSessionsOfSmallerShares(t *testing.T) {
	t.Parallel()
	const now = int64(1000 * time.Hour)
	from := Epoch{Number: 1, Rules: 2, Group: group.MustNew(1, 0), Limits: core.Limits{Sessions: 64}}
	table := session.New(from.Limits.SessionLimits(4))
	for i := range from.Limits.SessionLimits(4).Far() {
		if why := table.Execute(1, wire.ClientID{byte(i + 1)}, uint64(now/1000+int64(session.Ahead/2000)), now); why != 0 {
			t.Fatal(i, why)
		}
	}
	s := &effect.State{Ordinal: 7, Time: now, Sessions: table.AppendState(nil)}
	for number := 2; number <= Newest; number++ {
		to := Epoch{Number: 2, Rules: number, Group: group.MustNew(1, 2), Limits: from.Limits}
		next, err := Carry(s, from, to, [32]byte{1})
		if err != nil {
			t.Fatal(err)
		}
		parsed, err := session.Parse(next.Sessions, to.Limits.SessionLimits(to.Group.N()))
		if err != nil {
			t.Fatal(err)
		}
		if number > 2 {
			if parsed.Len() != table.Len() {
				t.Errorf("rules %d: %d clients are remembered of %d", number, parsed.Len(), table.Len())
			}
			continue
		}
		const want = "43d54d90090d2af1ed37726e7c1e25125545ae043757a36b7988005b5d6ccaae" // computed by release 2's code
		if fmt.Sprintf("%x", sha256.Sum256(next.Sessions)) != want || parsed.Len() == table.Len() {
			t.Errorf("rules %d: release 2 makes something else of the sessions", number)
		}
	}
}
