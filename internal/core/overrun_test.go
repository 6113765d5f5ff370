package core_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/core/order"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/trace"
	"github.com/primebft/prime/internal/proto/wire"
)

// overrunner is a leader, r1, that runs past the window of r4 while r4 waits for the parts of one request. It signs
// nothing that contradicts anything, and proposes at once whatever rows make eligible.
type overrunner struct {
	core.Machine // answers RTT-PINGs, and reports on itself
	c            *claim
	ahead        uint64 // ordinals that a replica takes beyond what it has executed
	hold         bool   // it withholds its COMMIT for the ordinal that r4 has dropped

	rows       wire.Rows
	line       wire.Vector // what its proposals make eligible
	next       uint64      // ordinal
	seq        uint64      // of its last request
	hidden     bool        // that request is not proposed yet
	stuck      uint64      // the ordinal that r4 has dropped; 0: none
	hideAt, at clock.Instant
}

func (l *overrunner) Deadline() clock.Instant { return min(l.Machine.Deadline(), l.hideAt, l.at) }

func (l *overrunner) Step(now clock.Instant, in core.Input, out *effect.Output) {
	others, two := group.SetOf(2, 3, 4), group.SetOf(2, 3)
	inner := core.Tick
	if e := in.Message; e != nil {
		switch m := e.Msg.(type) {
		case *wire.Ping, *wire.Pong, *wire.RoundTrip, *wire.Bound, *wire.Turnaround:
			inner = in
		case *wire.Summary:
			l.rows[e.Sender.Index()] = e
		case *wire.Commit:
			if e.Sender == 4 && m.Ordinal == l.stuck { // it is over: begin again
				l.stuck, l.hideAt = 0, now+millis(10)
			}
		}
	}
	l.Machine.Step(now, inner, out)
	say := func(to group.Set, m wire.Message) *wire.Envelope {
		e := l.c.sign(1, m)
		out.Sends = append(out.Sends, effect.Send{To: to, Class: wire.Bounded, Signed: e})
		return e
	}
	propose := func(to group.Set, commit bool) {
		m := l.c.proposal(1, l.next)
		m.Base, m.Rows = l.line, slices.Clone(l.rows)
		l.line, l.next = order.Extend(l.c.group, 64, m.Base, m).Eligible, l.next+1
		if e := say(to, m); commit {
			say(others, &wire.Commit{Vote: l.c.votes(e)})
		}
	}
	if now >= l.hideAt { // a request that r4 is not shown
		l.seq++
		l.hideAt, l.hidden = clock.Never, true
		e := say(two, &wire.PreorderRequest{Seq: l.seq})
		id := wire.PreorderID{Origin: 1, Position: wire.Position{Incarnation: 1, Seq: l.seq}}
		say(two, &wire.PreorderAck{Incarnations: l.c.membership(), Parts: []wire.AckPart{{ID: id, Digest: e.Digest}}})
		own := l.c.summary(l.seq, 0)
		own.Vector[0] = id.Position
		l.rows[0] = l.c.sign(1, own)
	}
	eligible := make(wire.Vector, len(l.line))
	order.Eligible(l.c.group, l.rows, eligible)
	switch {
	case now >= l.at: // r2 and r3 have executed, and r4 has not: one more ordinal, which r4 drops
		l.at, l.stuck = clock.Never, l.next
		propose(two, !l.hold)
	case l.hidden && eligible[0].Seq == l.seq: // the hidden request, and empty ordinals up to the end of the window
		for range l.ahead {
			propose(others, true)
		}
		l.hidden, l.at = false, now+millis(2)+millis(1)/2
	case l.at == clock.Never && !l.line.Covers(eligible):
		propose(others, true)
	}
}

// lanClaim is four replicas with the windows and timers of the preset lan.
func lanClaim(t *testing.T, rules int) *claim {
	c := newClaim(t, fmt.Sprintf("group f=1 rules=%d inflight=64 window=64 history=32768", rules))
	c.sent = nil
	for kind := trace.RequestSent; kind.String() != "unknown"; kind++ {
		c.muted[kind] = true
	}
	for i := range c.machines {
		cfg := &c.configs[i]
		cfg.Check, cfg.Pacing = false, core.Pacing{}
		cfg.Timing = core.Timing{Request: 500 * time.Microsecond, Ack: time.Millisecond, Summary: time.Millisecond,
			Matrix: 2 * time.Millisecond, Propose: 2 * time.Millisecond, Retransmit: 500 * time.Millisecond,
			Fetch: 20 * time.Millisecond, Recon: 5 * time.Millisecond,
			Suspect: core.Suspect{KLat: 2500, Delta: 25 * time.Millisecond, Floor: 20 * time.Millisecond,
				Ping: 100 * time.Millisecond, Check: 10 * time.Millisecond, Window: 10 * time.Second,
				MaxStall: 2 * time.Second, Pace: 2 * time.Millisecond, Overdue: 500 * time.Millisecond}}
		cfg.Seed[0] = byte(i)
		var err error
		if c.machines[i], err = core.New(*cfg); err != nil {
			t.Fatal(err)
		}
	}
	return c
}

// overrun makes r1 an overrunner that begins at 250 ms, and gives r2 an update every 20 ms from then on. It returns
// the latency of each at each correct replica, after waiting at most so long for the last.
func (c *claim) overrun(hold bool, updates int, wait time.Duration) (took []time.Duration) {
	c.attackers = make([]core.Machine, 4)
	c.attackers[0] = &overrunner{Machine: c.machines[0], c: c, hold: hold, next: 1, rows: make(wire.Rows, 4),
		line: make(wire.Vector, 4), ahead: uint64(core.ViewWindow(c.configs[0].Limits)), hideAt: millis(250),
		at: clock.Never}
	began := map[uint64]clock.Instant{}
	c.stepped = func(id group.ID, out *effect.Output) {
		c.log.Reset()
		for _, d := range out.Deliver {
			for _, u := range d.Updates {
				if id != 1 {
					took = append(took, c.now.Sub(began[u.Seq]))
				}
			}
		}
	}
	c.advance(millis(255))
	for seq := range uint64(updates) {
		began[seq+1] = c.now
		c.step(2, core.Input{Submit: []wire.Update{update(fmt.Sprint("a", seq+1))}})
		c.advance(c.now + millis(20))
	}
	for end := c.now.Add(wait); len(took) < 3*updates && c.now < end; {
		c.advance(c.now + millis(10))
	}
	return took
}

// TestLeaderThatOverrunsAWindow: every message takes 1 ms and none is lost. The Byzantine leader makes r4 drop an
// ordinal again and again, and withholds the COMMIT that would make up for r4's. r4 requests the ordinal again, so
// each update is executed well within the bound of docs/spec/latency-bound.md, which is 170 ms here.
// The attack needs rules without rates: from rules 7 on, replicas vote too slowly for it to reach the window's end.
func TestLeaderThatOverrunsAWindow(t *testing.T) {
	t.Parallel()
	const updates, bound = 3, 25 * time.Millisecond
	for _, x := range []struct {
		rules int
		hold  bool
	}{{6, false}, {6, true}, {3, true}} {
		c := lanClaim(t, x.rules)
		took := c.overrun(x.hold, updates, time.Second)
		if s := c.machines[1].Status(); len(took) < 3*updates || slices.Max(took) > bound || s.Executed < 129 {
			t.Errorf("%+v: of %d updates in %d ordinals, those executed took %v, want at most %v", x, updates,
				s.Executed, took, bound)
		}
	}
}

// TestStuckOrdinalEndsTheView: as before, but r4's requests for dropped ordinals have no effect, as with peers of
// release 3. Under rules 3 nothing else brings the proposal, so the leader has to be replaced.
func TestStuckOrdinalEndsTheView(t *testing.T) {
	t.Parallel()
	c := lanClaim(t, 3)
	c.do("drop type=SEGMENT-ASK")
	if took, view := c.overrun(true, 4, 2*time.Second), c.machines[1].Status().View; len(took) < 12 || view != 2 {
		t.Errorf("updates are executed %d times, in view %d, want 12 times in view 2", len(took), view)
	}
}

// TestOutageIsNotHeldAgainstTheLeader: an ordinal is accepted, and then r3 and r4 are cut off for five seconds. Both
// report the leader as slow. r2 must not join them, although the ordinal waits until votes are retransmitted.
func TestOutageIsNotHeldAgainstTheLeader(t *testing.T) {
	t.Parallel()
	c := lanClaim(t, feature.Newest)
	for _, line := range []string{"advance 300ms", "drop type=COMMIT", "submit r2 a", "advance 10ms",
		"drop from=(r3,r4)", "drop to=(r3,r4)", "advance 5s", "allow", "drop type=COMMIT", "advance 600ms", "allow"} {
		c.expect(c.do(line), "not", "deliver")
	}
	c.expect(c.do("advance 1s"), "r2: deliver 1: a(r2)")
	for i, r := range c.machines {
		if s := r.Status(); s.View != 1 || s.Judgement.Voted {
			t.Errorf("%s is in view %d, and has voted against the leader: %v", group.FromIndex(i), s.View,
				s.Judgement.Voted)
		}
	}
}

// TestLostVotesAreNotHeldAgainstTheLeader: COMMITs are lost once, and are retransmitted only after more than a tenth of
// suspect.window, as with the preset wan.
func TestLostVotesAreNotHeldAgainstTheLeader(t *testing.T) {
	t.Parallel()
	c := newClaim(t, "group f=1 judged retransmit=2s", "advance 1s", "drop type=COMMIT", "submit r2 a",
		"advance 10ms", "allow")
	c.expect(c.do("advance 1500ms"), "not", "deliver", "suspected")
	c.expect(c.do("advance 3s"), "r2: deliver 1: a(r2)", "not", "suspected")
}

// TestDroppedByTheVerifier: the verifier has passed on a vote beyond the window that it knew, and has dropped later
// ones. The window of the core has moved meanwhile, so the core drops nothing itself. It still asks, until the window
// covers all that the verifier may have dropped, and then no more.
func TestDroppedByTheVerifier(t *testing.T) {
	t.Parallel()
	c := lanClaim(t, feature.Newest)
	var asked [][2]uint64
	step := func(e *wire.Envelope) {
		var out effect.Output
		c.machines[2].Step(1, core.Input{Message: e}, &out)
		for _, s := range out.Sends {
			if m, ok := s.Msg.(*wire.SegmentAsk); ok {
				asked = append(asked, [2]uint64{m.From, m.To})
			}
		}
	}
	for o := uint64(1); o <= 200; o++ {
		c.order(c.proposal(1, o), step)
		if o == 10 {
			vote := c.sign(2, &wire.Prepare{Vote: c.votes(c.sign(1, c.proposal(1, 130)))})
			vote.WindowEnd = 128
			step(vote)
		}
	}
	if want := [][2]uint64{{128, 160}, {160, 162}}; !slices.Equal(asked, want) {
		t.Errorf("r3 asks for %v, want %v", asked, want)
	}
}

// order gives r3 a proposal of r1 and the COMMITs of the others.
func (c *claim) order(m *wire.PrePrepare, step func(*wire.Envelope)) {
	p := c.sign(1, m)
	step(p)
	for _, id := range []group.ID{1, 2, 4} {
		step(c.sign(id, &wire.Commit{Vote: c.votes(p)}))
	}
}
