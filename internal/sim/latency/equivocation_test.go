package latency

import (
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/attack/shape"
	"github.com/primebft/prime/internal/sim/simtest"
)

// equivocator is a Byzantine leader that makes one replica blacklist it with two REPORTs, which are not forwarded. It
// then sends that replica other proposals than the rest, which are neither acceptable nor flooded.
type equivocator struct {
	core.Machine
	self     *replica
	victim   group.ID
	from     clock.Instant
	reported bool
}

func (e *equivocator) sign(m wire.Message) *wire.Envelope {
	return e.self.Sign([]effect.Send{{Msg: m}})[0]
}

func (e *equivocator) Step(now clock.Instant, in core.Input, out *effect.Output) {
	first, victim := len(out.Sends), group.SetOf(e.victim)
	if e.Machine.Step(now, in, out); now < e.from {
		return
	}
	var extra []wire.Message
	if !e.reported {
		e.reported, extra = true, []wire.Message{&wire.Report{View: e.self.core().InstalledView(), Executed: 1 << 40}}
	}
	for i := first; i < len(out.Sends); i++ {
		msg := out.Sends[i].Msg
		if msg == nil {
			msg = out.Sends[i].Signed.Msg
		}
		if m, ok := msg.(*wire.PrePrepare); ok && out.Sends[i].To.Has(e.victim) &&
			now >= e.from.Add(500*time.Millisecond) {
			other := *m
			u := e.self.run.epoch.Signed(wire.Update{Client: shape.Client(e.self.ID), Seq: 1, Payload: make([]byte, 3<<10)})
			other.Offers = []*wire.Envelope{e.sign(&wire.PreorderRequest{Seq: 1 << 20, NotBefore: 1,
				Updates: []wire.Update{u}})}
			out.Sends[i].To, extra = out.Sends[i].To.Minus(victim), append(extra, &other)
		}
	}
	for _, m := range extra {
		out.Sends = slices.Insert(out.Sends, first, effect.Send{To: victim, Class: wire.Timely, Signed: e.sign(m)})
	}
}

// TestBlacklistedLeaderEquivocates: r1 and r2 are Byzantine, and r1 gives up view 1. In view 2, r3 cannot vote, so
// every ordinal waits for a delayed COMMIT of the Byzantine replicas.
func TestBlacklistedLeaderEquivocates(t *testing.T) {
	simtest.NotUnderRace(t)
	t.Parallel()
	for _, c := range []struct {
		name         string
		seed         uint64
		from, length time.Duration
		strategy     string
	}{
		{"lan", 12, time.Second, 5 * time.Second,
			"drop,kinds=PRE-PREPARE+RTT-PONG,until=90ms drop,kinds=CERTIFICATE delay,kinds=COMMIT,time=1s,from=1500ms"},
		{"wan", 10, 5 * time.Second, 25 * time.Second,
			"drop,kinds=PRE-PREPARE+RTT-PONG,until=500ms drop,kinds=CERTIFICATE delay,kinds=COMMIT,time=2800ms,from=5s"},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := prepare(t, c.seed, c.length, c.strategy)
			leader := r.replicas[1]
			r.At(1, func() {
				leader.Host.Wrap(func(m core.Machine) core.Machine {
					return &equivocator{Machine: m, self: leader, victim: 3, from: clock.Instant(c.from)}
				})
			})
			r.simulate(t.Context())
			t.Logf("view changes: %d; %s", r.report.Views, r.checker.worst)
			if r.report.Closest > 1 {
				t.Error("the bound is exceeded")
			}
			for id := range r.plan.correct().All() {
				if !r.replicas[id.Index()].core().Status().Blacklist.Has(leader.ID) {
					t.Errorf("%s has not blacklisted the leader", id)
				}
			}
		})
	}
}
