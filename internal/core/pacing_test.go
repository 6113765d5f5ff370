package core_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// atOneSite is a group with the timing of the preset lan, in which no proposal with offers is flooded.
func atOneSite(t *testing.T) *claim {
	c := newClaim(t, "group f=1 judged flood=1 window=64 inflight=64"+quietly)
	ms := time.Millisecond
	for i := range c.configs {
		x := &c.configs[i].Timing
		x.Request, x.Matrix, x.Propose, x.Retransmit = ms/2, 2*ms, 2*ms, 500*ms
		x.Suspect = core.Suspect{KLat: 2500, Delta: 25 * ms, Floor: 20 * ms, Ping: 100 * ms, Check: 10 * ms,
			Window: 10 * time.Second, MaxStall: 2 * time.Second, Pace: 2 * ms, Overdue: 500 * ms}
		c.configs[i].Check = false
		r, err := core.New(c.configs[i])
		if err != nil {
			t.Fatal(err)
		}
		c.machines[i] = r
	}
	c.do("advance 300ms")
	return c
}

// recalls lets a liar ask all for each proposal when it gets it.
func (c *claim) recalls(liar group.ID) {
	c.heard = func(_ clock.Instant, to, from group.ID, env *wire.Envelope) {
		if to == liar && from == env.Sender && env.Kind == wire.KindPrePrepare {
			c.inject(liar, c.group.Others(liar), &wire.Recall{Digests: []wire.Digest{env.Digest}})
		}
	}
}

// feed gives each origin an update, again and again.
func (c *claim) feed(rounds int, every time.Duration, origins ...group.ID) {
	for range rounds {
		c.loaded++
		for _, id := range origins {
			c.step(id, core.Input{Submit: []wire.Update{update(fmt.Sprintf("%c%d", 'a'+id, c.loaded))}})
		}
		c.advance(c.now.Add(every))
		c.said = nil
		c.log.Reset()
	}
}

// TestAskingLeaderIsJudged: a leader that asks everybody for its own proposals is held to what is usual all the same.
func TestAskingLeaderIsJudged(t *testing.T) {
	t.Parallel()
	c := atOneSite(t)
	c.recalls(1)
	c.do("late type=PRE-PREPARE from=r1 by=50ms")
	c.do("late type=RECALL from=r1 by=50ms") // the question comes with the proposal
	for round := 0; c.machines[2].Status().View == 1; round++ {
		if c.feed(1, 10*time.Millisecond, 1, 2); round == 1200 {
			t.Fatalf("a leader that delays each proposal by 50 ms stays: %+v", c.machines[2].Status().Judgement)
		}
	}
}

// TestAskingVoterReplacesNoLeader: when all become slower, what is usual follows, although a liar asks for everything.
func TestAskingVoterReplacesNoLeader(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	var usual [2]time.Duration
	for i, asks := range []bool{false, true} {
		c := atOneSite(t)
		for _, r := range c.machines { // r3's requests are no offers, as large ones are none
			r.Meant(func(payload []byte) bool { return payload[0] == 'd' })
		}
		c.feed(50, 10*time.Millisecond, 2, 3)
		if asks {
			c.recalls(4)
		}
		c.do("late by=6ms")
		c.inject(4, c.group.All(), &wire.Turnaround{View: 1, Number: 1 << 40, Nanos: uint64(time.Hour)})
		c.inject(4, c.group.All(), &wire.NewLeader{View: 2})
		for seq := uint64(1); seq <= 500; seq++ { // r4's offers keep proposals from being flooded
			c.inject(4, group.SetOf(1), &wire.PreorderRequest{Seq: seq, NotBefore: 1})
			c.feed(1, 5*time.Millisecond, 2, 3)
		}
		status := c.machines[2].Status()
		if usual[i] = status.Judgement.Usual; status.View != 1 {
			t.Errorf("asking %v: the correct leader is replaced: %+v", asks, status.Judgement)
		}
	}
	if usual[1] < usual[0]*9/10 {
		t.Errorf("a liar's questions make %v usual, instead of %v", usual[1], usual[0])
	}
}

// TestAcknowledgedInAdvance: the wait for the leader begins with the offer, not with what a liar said of its number.
func TestAcknowledgedInAdvance(t *testing.T) {
	t.Parallel()
	c := atOneSite(t)
	id := wire.PreorderID{Origin: 2, Position: wire.Position{Incarnation: 1, Seq: 1}}
	c.inject(4, group.SetOf(2), &wire.PreorderAck{Incarnations: c.membership(), Parts: []wire.AckPart{{ID: id}}})
	c.do("advance 30ms")
	c.expect(c.do("submit r2 a")+c.do("advance 10ms"), "deliver", "not", "released")
}
