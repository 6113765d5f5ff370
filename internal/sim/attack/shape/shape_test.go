package shape

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// TestStrategyText: mutations reach every action, and the text of each strategy gives it back.
func TestStrategyText(t *testing.T) {
	space := Space{Rand: rand.New(rand.NewPCG(1, 1)), Correct: group.MustNew(1, 0).Others(1), Leader: true,
		Unit: 2 * time.Millisecond, Length: time.Second}
	space.Wire.Lane, space.Wire.RequestBytes, space.Wire.RequestUpdates = 128, 1<<18, 1024
	s, seen := space.Draw(), map[Action]bool{}
	for range 1000 {
		s = space.Mutate(s, space.Draw())
		if got, err := Parse(s.String()); err != nil || !slices.Equal(got, s) || len(s) > mostRules {
			t.Fatalf("%s is read as %s: %v", s, got, err)
		}
		for _, r := range s {
			seen[r.Action] = true
		}
	}
	if len(seen) != int(actions) {
		t.Errorf("%d of %d actions were drawn", len(seen), actions)
	}
	for _, text := range []string{"jump", "drop,", "drop,kinds=X", "drop,peers=0", "drop,peers=65", "delay,time=-1s",
		"save,count=x", "save,count=-1", strings.Repeat("drop ", maxRules+1)} {
		if _, err := Parse(text); err == nil {
			t.Errorf("%q is accepted", text)
		}
	}
}

// TestActions sends COMMITs 0 to 3 at 0 to 3 ms, and compares what r2 receives, as number@millisecond.
func TestActions(t *testing.T) {
	for text, want := range map[string]string{
		"drop,peers=3 drop,kinds=PREPARE":    "0@0 1@1 2@2 3@3",
		"drop,count=2":                       "1@1 3@3",
		"drop,from=1ms,until=3ms":            "0@0 3@3",
		"drop,period=4ms":                    "2@2 3@3",
		"delay,time=5ms,count=4":             "1@1 2@2 3@3 0@5",
		"trickle,time=3ms":                   "0@0 1@3 2@6 3@9",
		"save,count=3,time=5ms":              "0@2 1@2 2@2 3@8",
		"reverse,count=4,time=1s":            "3@3 2@3 1@3 0@3",
		"repeat,count=2,time=4ms":            "0@0 1@1 2@2 3@3 3@4 3@8",
		"replay,count=2,time=4ms":            "0@0 1@1 2@2 3@3 0@4 0@8",
		"save,count=4,time=1s drop,from=3ms": "",
	} {
		strategy, err := Parse(text)
		if err != nil {
			t.Fatal(err)
		}
		a, got := New(Seat{Correct: group.MustNew(1, 0).Others(1)}, strategy), []string{}
		for ms := range uint64(20) {
			if a.now, a.out = clock.Instant(ms*1e6), new(effect.Output); ms < 4 {
				m := &wire.Commit{Vote: wire.Vote{Ordinal: ms}}
				a.pass(0, effect.Send{To: a.seat.Correct, Signed: wire.NewEnvelope(wire.Header{}, m)})
			}
			a.runTimers()
			for _, s := range a.out.Sends {
				if s.To.Has(2) {
					got = append(got, fmt.Sprintf("%d@%d", wire.OrdinalOf(s.Signed.Msg), ms))
				}
			}
		}
		if strings.Join(got, " ") != want || len(a.held) > 0 {
			t.Errorf("%s: got %v with %d held, want %s", text, got, len(a.held), want)
		}
	}
}
