package node

import (
	"fmt"
	"testing"
	"time"

	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/sim/vtime"
)

// TestCalendarMoves: machines whose calendars were wrong until now, or that slept, take updates of clients who number
// them by the right time, whoever leads, and hold what has passed against nobody.
func TestCalendarMoves(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	for name, jump := range map[string]clock.Jumps{
		"set forward": {Set: 11 * time.Minute}, "slept": {Slept: 11 * time.Minute}, "set back": {Set: -11 * time.Minute},
	} {
		vtime.Run(t, name, func(t *testing.T) {
			c := newCluster(t, 1, 0, nil)
			c.openAll()
			c.runAll(50, 1, 2, 3, 4)
			for _, n := range c.nodes {
				n.loop.clock.Pretend(jump)
			}
			for id, n := range c.nodes {
				u := c.signed(c.ClientKey(), uint64(time.Now().Add(jump.Set+jump.Slept).UnixMicro()), nil)
				outcome, _ := outcomeOf(n, u)
				if err := n.Submit(u); err != nil {
					t.Fatal(err)
				}
				if r := <-outcome; r.Refused != 0 {
					t.Errorf("r%d refuses a client whose clock is right: %+v", id+1, r)
				}
			}
			for id, n := range c.nodes {
				if s := n.Status(); s.View != c.nodes[0].Status().View || s.ViewChanges > 0 || s.Judgement.Suspected {
					t.Errorf("r%d has changed its leader: %s", id+1, fmt.Sprintf("%+v", s))
				}
				n.CloseNow()
			}
		})
	}
}
