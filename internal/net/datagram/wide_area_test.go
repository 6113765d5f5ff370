package datagram

import (
	"fmt"
	"testing"
	"time"

	"github.com/primebft/prime/internal/lab/transport/emulate/wan"
	"github.com/primebft/prime/internal/proto/wire"
)

// wideRig returns a rig whose links have reached the largest size.
func wideRig(t *testing.T, trip time.Duration, loss float64) *rig {
	t.Helper()
	r := newRig(t, wan.Profile{Link: wan.Link{Delay: trip / 2, Loss: wan.Bernoulli(loss)}}, 1)
	r.settle()
	r.until(r.now.Add(3 * time.Second))
	return r
}

// load sends a message every 5 ms, numbered from first up to end, and cycles through the sizes.
func (r *rig) load(class wire.Class, first, end int, sizes ...int) {
	for n := first; n < end; n++ {
		r.send(0, class, n, sizes[n%len(sizes)])
		r.until(r.now.Add(5 * time.Millisecond))
	}
}

func TestSmallerMTUUnderLoad(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	for _, trip := range []time.Duration{20 * time.Millisecond, 100 * time.Millisecond, 300 * time.Millisecond} {
		for _, sizes := range [][]int{{1400}, {4200}, {4200, 200}, {1250, 1300, 1250, 1400}, {20000, 90, 700, 700}} {
			t.Run(fmt.Sprint(trip, sizes), func(t *testing.T) {
				r := wideRig(t, trip, 0.01)
				r.load(wire.Recon, 0, 400, sizes...)
				r.setMTU(1400)
				r.load(wire.Recon, 400, 1000, sizes...)
				r.until(r.now.Add(3 * time.Second))
				all := r.latencies(1, wire.Recon)
				worst, limit := all[len(all)-1], 1200*time.Millisecond+6*trip
				if got := len(r.once(1, wire.Recon)); got != 1000 || worst > limit {
					t.Errorf("%d of 1000 messages arrive, within %v; want all within %v", got, worst, limit)
				}
				if l := r.ends[0].links[wire.Recon-1]; !l.Up() || !l.Idle() || l.shared.LosesJoined() || r.errors != nil {
					t.Errorf("up %v, idle %v, blames joining %v, errors %v", l.Up(), l.Idle(), l.shared.LosesJoined(), r.errors)
				}
			})
		}
	}
}

func TestSmallerMTUWithAFullWindow(t *testing.T) {
	t.Parallel()
	r := wideRig(t, 100*time.Millisecond, 0)
	r.ends[0].links[wire.Recon-1].out.limit = Window
	r.setMTU(1400)
	for n := range 25 {
		r.send(0, wire.Recon, n, MaxMessage)
	}
	r.until(r.now.Add(2 * time.Second))
	if got := len(r.once(1, wire.Recon)); got != 25 {
		t.Errorf("%d of 25 messages arrive", got)
	}
}

func TestClassesShareASmallerMTU(t *testing.T) {
	t.Parallel()
	r := wideRig(t, 20*time.Millisecond, 0)
	r.setMTU(1400)
	r.load(wire.Bounded, 0, 60, 4200, 200)
	r.send(0, wire.Timely, 0, 4200)
	r.until(r.now.Add(11 * time.Millisecond))
	if len(r.once(1, wire.Timely)) != 1 {
		t.Error("TIMELY still sends large datagrams")
	}
}

// Lost acknowledgements look like a smaller MTU.
func TestFalseMTUSuspicionDuplicatesNothing(t *testing.T) {
	t.Parallel()
	r := wideRig(t, 300*time.Millisecond, 0)
	r.mangle = func(to int, p packet) [][]byte {
		if to == 0 {
			return nil
		}
		return [][]byte{p.body}
	}
	r.load(wire.Bounded, 0, 20, 4200, 1400)
	r.until(r.now.Add(2200 * time.Millisecond))
	if body := r.ends[0].links[wire.Bounded-1].width.body; body != bodyLeast {
		t.Fatalf("bodies of %d bytes", body)
	}
	r.mangle = nil
	r.until(r.now.Add(3 * time.Second))
	if got := len(r.once(1, wire.Bounded)); got != 20 {
		t.Errorf("%d of 20 messages arrive", got)
	}
}

// Random loss is repaired once, keeps the size of datagrams, and does not stop the measurement of the round trip.
func TestRandomLossOnALongPath(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	const trip = 300 * time.Millisecond
	for _, class := range []wire.Class{wire.Timely, wire.Bounded} {
		r := wideRig(t, trip, 0.01)
		l := r.ends[0].links[class-1]
		r.load(class, 0, 2000, 4200, 200, 1300)
		l.rtt.smooth = 2 * trip
		r.load(class, 2000, 6000, 4200, 200, 1300)
		c := l.counters
		if l.width.body != BodySize || c.Repaired*1000 > c.Sent*13 || l.RTT() > trip*11/10 {
			t.Errorf("%s: bodies of %d bytes, round trip %v, %+v", class, l.width.body, l.RTT(), c)
		}
	}
}
