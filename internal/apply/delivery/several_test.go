package delivery

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// severalSocket is a process that takes four queries at once. Each costs a time, and the payload "crash" ends it.
type severalSocket struct {
	*scriptedSocket
	clock *ManualClock
	cost  time.Duration
	trips []string // the payloads of each, and its budget
}

func (*severalSocket) QueryRoom() int          { return 4 }
func (*severalSocket) QueryFailed([]byte) bool { return false }

func (s *severalSocket) AskSeveral(payloads [][]byte, budget time.Duration) (results [][]byte) {
	s.trips = append(s.trips, fmt.Sprintf("%s %v", payloads, budget))
	for _, payload := range payloads {
		if string(payload) == "crash" {
			return nil
		}
		s.clock.Advance(s.clock.Now() + s.cost)
		if results, budget = append(results, payload), budget-s.cost; budget <= 0 {
			break
		}
	}
	return results
}

// Queries share round trips. The order of the answers, the length of a turn and the timeouts are those of single ones.
func TestSeveralQueriesKeepTheirTurns(t *testing.T) {
	for _, c := range []struct {
		cost                time.Duration
		asked, trips, ended string // "|" ends a turn, and "!" marks a query that got NotYet
	}{
		{turnTime / 10, "a1 a2 a3 b1 c1 c2", "[a1 b1 c1 a2] 1ms [c2 a3] 600µs |", "a1 b1 c1 a2 c2 a3 |"},
		{turnTime / 2, "a1 a2 a3 b1 c1 c2", "[a1 b1 c1 a2] 1ms | [c1 a2 c2 a3] 1ms | [c2 a3] 1ms |",
			"a1 b1 | c1 a2 | c2 a3 |"},
		{queryPatience * 2 / 3, "a1 a2 a3", "[a1 a2 a3] 1ms | [a2 a3] 1ms |", "a1 | a2 a3! |"},
		{0, "a1 a2 a3 a4 crash", "[a1 crash a2 a3] 1ms [a4] 1ms |", "a1! crash! a2! a3! a4 |"},
	} {
		s := &severalSocket{scriptedSocket: newScriptedSocket(), clock: &ManualClock{}, cost: c.cost}
		d := newStepper(s, func(o *Options) { o.Clock = s.clock })
		e := d.epoch.Load()
		_ = d.adapter.kind.open() // it cannot fail
		var ended []string
		for payload := range strings.FieldsSeq(c.asked) {
			e.queries.add(Query{Key: [32]byte{payload[0]}, Payload: []byte(payload), Then: func(a Answer) {
				if a.Outcome != Answered {
					a.Result = []byte(payload + "!")
				}
				ended = append(ended, string(a.Result))
			}})
		}
		for e.queries.any() {
			if _, err := d.answer(e, 0); err != nil {
				t.Fatal(err)
			}
			s.clock.Advance(s.clock.Now())
			s.trips, ended = append(s.trips, "|"), append(ended, "|")
		}
		if got := strings.Join(s.trips, " "); got != c.trips || !slices.Equal(ended, strings.Fields(c.ended)) {
			t.Errorf("cost %v: round trips %s, want %s; answers %v, want %s", c.cost, got, c.trips, ended, c.ended)
		}
		d.Leave()
	}
}
