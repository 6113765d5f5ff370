package catchup

import (
	"testing"
	"time"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// A peer that answers just before another one would be asked costs at most one timeout in a round.
//
//make:test-slow
func TestPeerCannotSetThePace(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	const ordinals, timeout = 20000, fetches * fetch
	p := newPast(ordinals, 1, 100)
	usual := newRace(t, p).run(ordinals, time.Minute)
	for name, limit := range map[string]int{"full answers": SegmentBytes, "one ordinal at a time": 1} {
		r := newRace(t, p)
		r.helpers[2].late = timeout/4 - 3*time.Millisecond
		r.helpers[2].does = func(m wire.Message) wire.Message {
			if s, ok := m.(*wire.Segment); ok {
				s.Trim(0, limit, p.Link)
			}
			return m
		}
		if took := r.run(ordinals, time.Minute); r.executed != ordinals || took > 3*usual/2+timeout {
			t.Errorf("%s: %d ordinals took %v, and %v without a faulty peer", name, r.executed, took, usual)
		}
	}
}

// One certificate in each round does not keep a replica from a known checkpoint, unless all peers hold the ordinals.
func TestTrickleDoesNotPostponeCheckpoint(t *testing.T) {
	t.Parallel()
	const timeout = fetches * fetch
	for _, oldest := range []uint64{1, 901} {
		s := New(Config{Self: 4, Group: group.MustNew(1, 0), Fetch: fetch, Threshold: 5})
		s.Proven(900)
		for round := range uint64(8) {
			for i, held := range []uint64{oldest, 1, 1} {
				s.OnStatus(group.FromIndex(i), &wire.Status{Executed: 1000, Oldest: held})
			}
			s.Advance(clock.Instant(round)*clock.Instant(timeout), round, false, new(effect.Output))
			if s.Lacks() != (round == 7 && oldest > 1) {
				t.Fatalf("r1 holds ordinals from %d: after %d timeouts, Lacks is %v", oldest, round, s.Lacks())
			}
		}
	}
}
