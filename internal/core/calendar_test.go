package core_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

const (
	day      = 24 * time.Hour
	tenYears = 3653 * day
)

// clocked starts four replicas whose clocks are correct, in this century.
func clocked(t *testing.T, rules int) *claim {
	c := newClaim(t, fmt.Sprintf("group f=1 rules=%d retransmit=10s%s", rules, quietly))
	for i := range c.configs {
		c.configs[i].Wall = int64(5 * tenYears)
	}
	c.setClocks(0, 1, 2, 3, 4)
	return c
}

// setClocks sets the wall clocks of replicas to the correct time plus an error, as the host does.
func (c *claim) setClocks(wrong time.Duration, ids ...group.ID) {
	for _, id := range ids {
		in := c.resumed(false)
		in.Resumed.Wall += int64(wrong)
		c.step(id, in)
	}
}

// orderedLead has an update of an origin executed, and returns how far its ordered time is ahead of the correct time.
func (c *claim) orderedLead(origin group.ID) time.Duration {
	c.t.Helper()
	text, at := fmt.Sprintf("a%d", len(c.said)+1), c.wall()
	c.expect(c.do(fmt.Sprintf("submit %s %s", origin, text))+c.do("advance 200ms"), text+"("+origin.String()+")")
	return time.Duration(c.machines[2].State().Time - at)
}

func (c *claim) wantLead(origin group.ID, want time.Duration) {
	c.t.Helper()
	if got := c.orderedLead(origin); (got - want).Abs() > 3*time.Second {
		c.t.Errorf("at %v, ordered time is %v ahead, want %v", time.Duration(c.now), got, want)
	}
}

// TestWrongClocksAreCorrected: f wrong clocks and slow clocks leave no trace. After more than f clocks were ahead,
// ordered time advances at half speed.
func TestWrongClocksAreCorrected(t *testing.T) {
	t.Parallel()
	for _, rules := range []int{2, feature.Newest} {
		for _, wrong := range []time.Duration{day, tenYears, -day, -tenYears} {
			for count := 1; count <= 4; count++ {
				t.Run(fmt.Sprint(rules, wrong, count), func(t *testing.T) {
					c, ids := clocked(t, rules), []group.ID{4, 3, 2, 1}[:count]
					c.setClocks(wrong, ids...)
					c.do("advance 2s")
					c.orderedLead(4)
					c.orderedLead(2)
					c.setClocks(0, ids...)
					c.do("advance 40s")
					if wrong > 0 && count > 1 {
						c.wantLead(2, wrong-20*time.Second)
					} else {
						c.wantLead(2, 0)
					}
				})
			}
		}
	}
}

// TestRealTimeCatchesUp: under steady load an error is gone after twice its size, and ordered time does not fall behind
// afterwards.
func TestRealTimeCatchesUp(t *testing.T) {
	t.Parallel()
	for _, rules := range []int{2, feature.Newest} {
		c := clocked(t, rules)
		c.setClocks(20*time.Second, 1, 2, 3, 4)
		c.orderedLead(2)
		c.setClocks(0, 1, 2, 3, 4)
		for _, want := range []time.Duration{10 * time.Second, 0, 0} {
			for range 100 {
				c.orderedLead(2)
			}
			c.wantLead(2, want)
		}
	}
}

// TestClocksWrongInTurn: a clock that was corrected does not count as ahead any more.
func TestClocksWrongInTurn(t *testing.T) {
	t.Parallel()
	c := clocked(t, feature.Newest)
	for id := range c.group.All().All() {
		c.setClocks(day, id)
		c.wantLead(2, 0)
		c.setClocks(0, id)
		c.wantLead(2, 0)
	}
}

// aheadByTenYears is a cluster whose clocks were ahead and are correct again.
func aheadByTenYears(t *testing.T) *claim {
	c := clocked(t, feature.Newest)
	c.setClocks(tenYears, 1, 2, 3, 4)
	c.do("advance 2s")
	c.orderedLead(2)
	c.setClocks(0, 1, 2, 3, 4)
	return c
}

// TestSessionsAgeWhileTimeIsAhead: a share of the session table that is full of new clients has space again later.
func TestSessionsAgeWhileTimeIsAhead(t *testing.T) {
	t.Parallel()
	c := aheadByTenYears(t)
	submit := func(client rune) string {
		return c.do(fmt.Sprintf("submit r3 %c%d", client, c.machines[2].State().Time/1000)) + c.do("advance 100ms")
	}
	for client := 'A'; client < 'A'+16; client++ {
		c.expect(submit(client), "(r3)")
	}
	c.expect(submit('x'), "refused", fmt.Sprint(": ", int(effect.Crowded)))
	c.do("advance 30s")
	c.expect(submit('y'), "(r3)", "not", "refused")
}

// TestTransferPointsWhileTimeIsAhead: an application can ask for the state of others more than once.
func TestTransferPointsWhileTimeIsAhead(t *testing.T) {
	t.Parallel()
	c := aheadByTenYears(t)
	for range 2 {
		c.expect(c.do("transfer-point r2")+c.do(fmt.Sprint("advance ", 3*core.TransferPause)), "transfer-point(r2)")
	}
}

// TestOffersWhileTimeIsAhead: offers carry the time that replicas state, so a leader cannot name them with old CLOCKs.
// A replica whose time leads the others' after these have restarted returns to the fast path.
func TestOffersWhileTimeIsAhead(t *testing.T) {
	t.Parallel()
	c := aheadByTenYears(t)
	before := c.machines[3].State().Time
	c.do("advance 12s")
	c.setClocks(0, 1, 2, 3) // as a restart does
	c.do("advance 2s")
	c.expect(c.do("submit r4 b")+c.do("advance 2s"), "b(r4)", "released")
	offer := c.says(4, wire.KindPreorderRequest)[0].env.Msg.(*wire.PreorderRequest)
	if passed := time.Duration(offer.NotBefore - before); passed < 4*time.Second {
		t.Errorf("after 14 s, an offer may be ordered %v after the last ordinal", passed)
	}
	c.expect(c.do("submit r4 c")+c.do("advance 2s"), "c(r4)", "not", "released")
}
