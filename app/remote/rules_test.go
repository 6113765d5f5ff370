package remote

import (
	"fmt"
	"testing"
	"time"

	"github.com/primebft/prime/app"
)

// ticking returns each record's protocol version, and requests ticks.
type ticking struct {
	app.Func
	interval time.Duration
}

func (a ticking) TickInterval() time.Duration { return a.interval }

// TestRulesAndTicksCrossTheSocket: a replayed batch may span a raise, and a new connection must be told again.
func TestRulesAndTicksCrossTheSocket(t *testing.T) {
	t.Parallel()
	s, socket := start(t)
	a := ticking{Func: func(r app.Record) []byte { return fmt.Append(nil, r.Rules) }}
	var last uint64
	for _, c := range []struct {
		requested, want time.Duration
		rules           []int
	}{
		{3 * time.Second, 3 * time.Second, []int{8, 8, 9, 9}},
		{time.Microsecond, time.Second, []int{9}},
		{-time.Second, 0, []int{9, 9}},
	} {
		a.interval = c.requested
		stop := serve(t, socket, a, Options{AnyPosition: true})
		records := batch(last+1, last+uint64(len(c.rules)))
		for i, rules := range c.rules {
			records[i].Rules = rules
		}
		if got, want := fmt.Sprintf("%s", s.Deliver(records)), fmt.Sprint(c.rules); got != want {
			t.Errorf("after ordinal %d, the application got the rules %s, want %s", last, got, want)
		}
		if got := s.TickInterval(); got != c.want {
			t.Errorf("the replica ticks every %s, want %s", got, c.want)
		}
		last += uint64(len(records))
		_ = stop()
	}
}
