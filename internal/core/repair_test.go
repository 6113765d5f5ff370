package core_test

import (
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

const (
	pacedBits  = 1_000_000
	repairRate = pacedBits / 8 / 3 * 3 / 8 // bytes per second to each of three peers
	retransmit = 500 * time.Millisecond
)

// withheldFrom is a cluster that r1 leads, and in which r4 gets the requests of r2 only as fragments. The questions of
// r4 are lost, so that a test can ask in its place.
type withheldFrom struct {
	*saturated
	fragments, inlined int // bytes from r1 to r4
}

func newWithheldFrom(t *testing.T, uplinkBits int64, alsoLost ...wire.Kind) *withheldFrom {
	node := config.Local()
	node.Network.UplinkBits, node.Timing.Retransmit, node.Queues.RequestBytes = uplinkBits, retransmit, 4<<10
	c := &withheldFrom{saturated: newSaturatedWith(t, node, 1000, 1000, 1000, 1000)}
	c.perTick = 0
	c.run(time.Second)
	c.lost = func(a addressed) bool {
		e := a.in.Message
		if e == nil {
			return false
		}
		if m, ok := e.Msg.(*wire.PrePrepare); ok && e.Sender == 1 && a.to == 3 {
			c.inlined += m.NamedBytes()
		} else if e.Kind == wire.KindPart && e.Sender == 1 && a.to == 3 {
			c.fragments += len(e.Raw)
		}
		return e.Sender == 4 && (e.Kind == wire.KindFetch || e.Kind == wire.KindStatus) ||
			a.to == 3 && (e.Sender == 2 && e.Kind == wire.KindPreorderRequest || slices.Contains(alsoLost, e.Kind))
	}
	return c
}

// introduce submits one update at an origin.
func (c *withheldFrom) introduce(origin group.ID, bytes int) {
	c.number++
	u := wire.Update{Client: wire.ClientID{2}, Seq: c.number, Sig: wire.Signature{1}, Payload: make([]byte, bytes)}
	c.step(origin.Index(), core.Input{Submit: []wire.Update{u}})
}

// withhold lets r2 introduce requests that are too large for offers. The fragments of each take two seconds of budget.
func (c *withheldFrom) withhold(requests int) {
	for range requests {
		c.introduce(2, 4*repairRate)
		c.run(50 * time.Millisecond)
	}
}

// ask gives r1 a message of r4, and returns how many requests and certificates r1 sends in answer.
func (c *withheldFrom) ask(m wire.Message) int {
	before := c.copies + c.certificates
	c.step(0, core.Input{Message: wire.NewEnvelope(wire.Header{Sender: 4, Epoch: 1, Incarnation: 1}, m)})
	return c.copies + c.certificates - before
}

func (c *withheldFrom) fetch(origin group.ID, seq uint64) int {
	id := wire.PreorderID{Origin: origin, Position: wire.Position{Incarnation: 1, Seq: seq}}
	return c.ask(&wire.Fetch{Wants: []wire.Want{{ID: id}}})
}

// askForHelp sends two STATUSes, because peers answer in turns.
func (c *withheldFrom) askForHelp(view uint64) (certificates int) {
	for range 2 {
		c.run(30 * time.Millisecond)
		none := make(wire.Vector, 4)
		certificates += c.ask(&wire.Status{View: view, Installed: 1, Help: true, Preorders: none, Held: none})
	}
	return certificates
}

// Fragments never wait. On a paced uplink, other repair waits for their debt, which ends soon after the attack.
func TestRepairYieldsToFragments(t *testing.T) {
	t.Parallel()
	for name, x := range map[string]struct {
		send  func(c *withheldFrom) int
		waits bool
	}{
		"fetched request":            {func(c *withheldFrom) int { return c.fetch(2, 1) }, true},
		"certificate":                {func(c *withheldFrom) int { return c.askForHelp(1) }, true},
		"certificate in view change": {func(c *withheldFrom) int { return c.askForHelp(2) }, false},
		"offer": {func(c *withheldFrom) int {
			c.introduce(3, 100)
			c.run(100 * time.Millisecond)
			return c.inlined
		}, true},
	} {
		for _, bits := range []int64{0, pacedBits} {
			const requests = 8
			c := newWithheldFrom(t, bits, wire.KindPart, wire.KindOutline)
			c.withhold(requests)
			if want := requests * 2 * repairRate; c.fragments < want {
				t.Fatalf("%d bytes of fragments, want at least %d", c.fragments, want)
			}
			waits := x.waits && bits > 0
			if sent := x.send(c); (sent == 0) != waits {
				t.Errorf("%s at %d bit/s: %d sent after fragments, want to wait: %t", name, bits, sent, waits)
			}
			if c.run(2*time.Second + retransmit); waits && x.send(c) == 0 {
				t.Errorf("%s: not sent after the debt has ended", name)
			}
		}
	}
}

// A large answer would delay the next fragments, so it may overdraw the budget only when they have stopped.
func TestFetchOverdrawsOnlyWithoutFragments(t *testing.T) {
	t.Parallel()
	c := newWithheldFrom(t, pacedBits, wire.KindPart, wire.KindOutline)
	c.withhold(1)
	c.run(3 * time.Second)
	c.introduce(2, repairRate/4)
	c.introduce(2, 0)
	c.run(retransmit / 2)
	if c.fetch(2, 1) != 0 {
		t.Error("a request that exceeds the credit is sent between fragments")
	}
	if c.run(retransmit); c.fetch(2, 1) != 1 {
		t.Error("it is not sent after the fragments have stopped")
	}
	if c.run(time.Second); c.fetch(2, 2)+c.askForHelp(1) != 0 {
		t.Error("the next answers do not wait for its debt")
	}
}

// Certificates are charged like other repair, so a peer that asks for them without pause gets the budget's rate.
func TestCertificatesUseTheRepairBudget(t *testing.T) {
	t.Parallel()
	const seconds, rate = 5, 4 << 10
	a := newAged(t, answeredLast, func(c *core.Config) { c.Pacing.Uplink = 8 * rate })
	m := &wire.Status{View: 1, Installed: 1, Executed: answeredLast - 30, Help: true, Preorders: a.base, Held: a.base}
	bytes := 0
	for range 50 * seconds {
		a.now += millis(20)
		bytes += a.answeredBytes(a.sign(4, m))
	}
	if got := bytes / seconds; got < rate*3/4 || got > rate*5/4 {
		t.Errorf("%d bytes per second, want about %d", got, rate)
	}
}

// An offer goes to three peers, and the uplink has room for the repair of two.
func TestOffersUseTheRepairBudget(t *testing.T) {
	t.Parallel()
	const seconds, want = 2, repairRate * 2 / 3
	c := newWithheldFrom(t, pacedBits)
	for range 100 * seconds {
		c.introduce(1, 500)
		c.run(10 * time.Millisecond)
	}
	if got := c.inlined / seconds; got < want*3/4 || got > want*5/4 {
		t.Errorf("%d bytes per second are inlined, want about %d", got, want)
	}
	if c.run(time.Second); c.executed != 100*seconds {
		t.Errorf("%d updates are executed, want %d", c.executed, 100*seconds)
	}
}

// A replica whose execution waits for a withheld request still introduces each update of its clients at once.
func TestWaitingVictimIntroducesUpdates(t *testing.T) {
	t.Parallel()
	const updates = 24 // more than preorder.Eager
	c := newWithheldFrom(t, 0, wire.KindPart, wire.KindOutline)
	c.withhold(1)
	for range updates {
		c.introduce(4, 100)
		c.run(30 * time.Millisecond)
	}
	if victim := c.replicas[3].core.Status().Lanes[3].Executed; victim != 0 || c.executed != 1+updates {
		t.Errorf("r4 has executed %d own requests, want 0; r2 has executed %d updates, want %d", victim, c.executed,
			1+updates)
	}
}

// In an outage, r3 and r4 each lose a large request of one ordinal, and its fragments. The Byzantine r2 does not help,
// so only r1 has executed the ordinal, which is too few for catch-up. Each later request causes more fragments.
func TestLaterFragmentsStarveNoFetch(t *testing.T) {
	t.Parallel()
	for name, bytes := range map[string]int{"within the budget": 2000, "in debt": repairRate} {
		t.Run(name, func(t *testing.T) { recoverBetweenFragments(t, bytes) })
	}
}

// recoverBetweenFragments runs that test with later requests of a size that is too large for offers.
func recoverBetweenFragments(t *testing.T, bytes int) {
	c := newWithheldFrom(t, pacedBits)
	start := c.now
	c.lost = func(a addressed) bool {
		e := a.in.Message
		if e == nil {
			return false
		}
		large := e.Kind == wire.KindPreorderRequest && a.to == e.Sender.Index()+2
		// The first summaries of r2 are lost too, so that one proposal makes both requests eligible.
		late := e.Sender == 2 && (e.Kind == wire.KindSummary || e.Kind == wire.KindSummaryMatrix)
		return c.now < start.Add(retransmit/4) && late ||
			c.now < start.Add(2*retransmit) && (large || e.Kind == wire.KindPart) ||
			a.to == 1 && (e.Kind == wire.KindFetch || e.Kind == wire.KindOutlineAsk)
	}
	c.introduce(1, repairRate/2)
	c.introduce(2, repairRate/2)
	for range 12 {
		c.run(retransmit / 2)
		c.introduce(1, bytes)
		c.introduce(2, bytes)
	}
	c.run(retransmit / 2)
	for i, r := range c.replicas {
		if lanes := r.core.Status().Lanes; lanes[0].Executed != 13 || lanes[1].Executed != 13 {
			t.Errorf("r%d has executed %d and %d requests, want 13 of each", i+1, lanes[0].Executed, lanes[1].Executed)
		}
	}
}
