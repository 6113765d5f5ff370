package core_test

import (
	"fmt"
	"testing"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// TestResign checks that only a leader resigns, and only if its peers follow that vote and monitor its successor.
func TestResign(t *testing.T) {
	t.Parallel()
	for _, x := range []struct {
		options string
		replica group.ID
		view    int
	}{{"judged", 1, 2}, {"judged", 2, 1}, {"", 1, 1}, {"rules=5 judged", 1, 2}, {"rules=4 judged", 1, 1}} {
		c := newClaim(t, "group f=1 "+x.options+quietly, "advance 100ms")
		resign(c, x.replica)
		c.do("advance 18ms")
		c.expect(c.do("submit r3 a")+c.do("advance 18ms"), fmt.Sprintf("r3: ordered ordinal=1 view=%d", x.view))
		if votes := len(c.says(x.replica, wire.KindNewLeader)); votes != x.view-1 {
			t.Errorf("%+v: %d votes", x, votes)
		}
	}
}

func TestNoResignationDuringViewChange(t *testing.T) {
	t.Parallel()
	c := newClaim(t, "group f=1 judged"+quietly, "advance 100ms", "drop type=REPLAY-COMMIT")
	resign(c, 1)
	c.expect(c.do("advance 10ms"), "r2: preinstalled view=2")
	resign(c, 2)
	c.expect(c.do("advance 10ms"), "not", "view=3")
}

func resign(c *claim, id group.ID) {
	c.machine(id).(*core.Replica).Resign()
	c.step(id, core.Tick)
}
