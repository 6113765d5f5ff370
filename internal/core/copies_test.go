package core_test

import (
	"testing"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// TestVotesOfOldCopiesAreMissed: n = 6, f = 1, k = 1. Four replicas have voted, and only r4 has seen the quorum. r3 is
// put back from a copy of any earlier moment, and one of the four lies. More than f of the others have come further
// than any copy that lacks a vote of r3.
func TestVotesOfOldCopiesAreMissed(t *testing.T) {
	t.Parallel()
	for name, x := range map[string]struct {
		liar  group.ID
		last  wire.Kind // what r3 sends last
		lines []string
	}{
		"an ordinal": {1, wire.KindCommit, []string{"drop type=PRE-PREPARE to=(r5,r6)", "drop type=PREPARE to=(r5,r6)",
			"drop type=COMMIT to=(r1,r2,r3,r5,r6)", "submit r2 a", "advance 12ms"}},
		"a change of views": {2, wire.KindReplayCommit, []string{"drop type=REPLAY to=(r5,r6)",
			"drop type=REPLAY-PREPARE to=(r5,r6)", "drop type=REPLAY-COMMIT to=(r1,r2,r3,r5,r6)",
			"vote view=2 from=(r1,r2,r3,r4)", "advance 12ms"}},
	} {
		c := newClaim(t, "group f=1 k=1"+quietly)
		var copies []host.Memory
		c.stepped = func(id group.ID, out *effect.Output) {
			if id != 3 {
				return
			}
			s := c.machines[2].Status()
			copies = append(copies, host.Memory{Self: 3, Group: c.group, Said: s.Heard[2], At: place(c, 3)})
			for _, sent := range out.Sends {
				if sent.Msg != nil && sent.Msg.Kind() == x.last {
					copies = copies[:len(copies)-1] // this one remembers everything
					c.stepped = nil
				}
			}
		}
		for _, line := range x.lines {
			c.do(line)
		}
		if c.stepped != nil || len(copies) == 0 {
			t.Fatalf("%s: r3 does not vote", name)
		}
		if ahead := c.machines[3].Status(); ahead.Ordered == 0 && (ahead.View == 1 || !ahead.Installed) {
			t.Fatalf("%s: r4 has seen no quorum: %+v", name, ahead)
		}
		for k, m := range copies {
			ahead := 0
			for id := range c.group.Others(3).Without(x.liar).All() {
				s, at := c.machines[id.Index()].Status(), place(c, id)
				if m.IsBehind(&host.Witness{Replica: id, Heard: s.Heard, At: &at}) {
					ahead++
				}
			}
			if ahead <= c.group.F() {
				t.Errorf("%s: only %d are ahead of copy %d of %d: %+v", name, ahead, k+1, len(copies), m.At)
			}
		}
	}
}

// place is how far a replica has come.
func place(c *claim, id group.ID) host.Position {
	s := c.machines[id.Index()].Status()
	return host.WithVotes(host.PositionOf(&s), c.machines[id.Index()].Votes())
}
