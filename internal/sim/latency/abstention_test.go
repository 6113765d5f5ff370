package latency

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/simtest"
)

// slowVoter is a Byzantine replica that holds its PREPAREs from an instant on, and releases those of one ordinal per
// interval.
type slowVoter struct {
	core.Machine
	from, next clock.Instant
	interval   time.Duration
	held       map[uint64][]effect.Send
	released   uint64
}

func (v *slowVoter) Step(now clock.Instant, in core.Input, out *effect.Output) {
	first := len(out.Sends)
	if v.Machine.Step(now, in, out); now < v.from {
		return
	}
	kept := slices.DeleteFunc(out.Sends[first:], func(s effect.Send) bool {
		msg := s.Msg
		if msg == nil {
			msg = s.Signed.Msg
		}
		m, ok := msg.(*wire.Prepare)
		if ok && m.Ordinal > v.released {
			v.held[m.Ordinal] = append(v.held[m.Ordinal], s)
		}
		return ok
	})
	if out.Sends = out.Sends[:first+len(kept)]; now >= v.next && len(v.held) > 0 {
		v.next, v.released = now.Add(v.interval), slices.Min(slices.Collect(maps.Keys(v.held)))
		out.Sends = append(out.Sends, v.held[v.released]...)
		delete(v.held, v.released)
	}
}

// TestTrickledVotesDuringAbstention: r3 loses power and then abstains from four ordinals, which need the PREPAREs of
// the Byzantine r4. r4 sends each just before the replicas would end the view.
func TestTrickledVotesDuringAbstention(t *testing.T) {
	simtest.NotUnderRace(t)
	t.Parallel()
	r := prepare(t, 27, 8*time.Second, "none")
	p, crash := r.plan, clock.Instant(time.Second)
	p.small, p.large = 200*time.Millisecond, time.Hour
	p.outage.replica, p.outage.from, p.outage.until = 3, crash, crash.Add(20*time.Millisecond)
	r.checker = newChecker(r)
	r.At(1, func() {
		r.replicas[3].Host.Wrap(func(m core.Machine) core.Machine {
			return &slowVoter{Machine: m, from: crash, next: crash.Add(time.Second), interval: time.Second,
				held: map[uint64][]effect.Send{}}
		})
	})
	if r.simulate(t.Context()); r.report.Violation != "" {
		t.Error(r.report.Violation)
	}
}
