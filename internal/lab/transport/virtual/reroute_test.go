package virtual

import (
	"testing"
	"time"

	"github.com/primebft/prime/internal/lab/transport/emulate/wan"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// TestReroute: with one path and without repetition, messages soon go around a link that is cut, wherever it
// is, and take the short way again once it is mended.
func TestReroute(t *testing.T) {
	t.Parallel()
	const delay = 10 * time.Millisecond
	r := start(t, ring(7, 0, delay), Options{Paths: [wire.Classes]int{1, 1, 1, 1}})
	change := func(how func(l *wan.Link)) {
		for _, way := range [][2]int{{2, 3}, {3, 2}} {
			if err := r.SetLink(way[0], way[1], how); err != nil {
				t.Fatal(err)
			}
		}
	}
	cut := func(down bool) { change(func(l *wan.Link) { l.Down = down }) }
	slow := func(delay time.Duration, loss float64) {
		change(func(l *wan.Link) { l.Delay, l.Loss = delay, wan.Bernoulli(loss) })
	}
	latency := func() time.Duration {
		number, _ := r.say(1, group.SetOf(4), wire.Timely, 100)
		r.Run(r.Now().Add(time.Second))
		if at := r.got[number][4]; at != 0 {
			return at.Sub(r.born[number])
		}
		return 0
	}
	for _, c := range []struct {
		what string
		do   func()
		hops time.Duration
	}{
		{"all is well", func() {}, 3},
		{"a link is cut", func() { cut(true) }, 4},
		{"it is mended", func() { cut(false) }, 3},
		{"it is slow", func() { slow(10*delay, 0) }, 4},
		{"it is fast again", func() { slow(delay, 0) }, 3},
		{"it loses a tenth", func() { slow(delay, 0.1) }, 4},
		{"it loses nothing again", func() { slow(delay, 0) }, 3},
		{"a node stops", func() { r.Stop(2) }, 4},
	} {
		c.do()
		for range 600 {
			r.say(1, group.SetOf(4), wire.Bounded, 100)
			r.Run(r.Now().Add(50 * time.Millisecond))
		}
		if got := latency(); got < c.hops*delay || got >= (c.hops+1)*delay {
			t.Errorf("%s: the message took %v, want %d hops of %v", c.what, got, c.hops, delay)
		}
	}
}
