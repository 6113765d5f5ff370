package datagram

import (
	"fmt"
	"testing"
	"time"

	"github.com/primebft/prime/internal/lab/transport/emulate/wan"
	"github.com/primebft/prime/internal/proto/wire"
)

// eachPath runs a test for each class and several delays, on links that have reached the largest size.
func eachPath(t *testing.T, test func(t *testing.T, r *rig, class wire.Class, l *Link)) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	for class := wire.Timely; class <= wire.Recon; class++ {
		for _, delay := range []time.Duration{2 * time.Millisecond, 20 * time.Millisecond, 150 * time.Millisecond} {
			t.Run(fmt.Sprint(class, "/", delay), func(t *testing.T) {
				r := newRig(t, wan.Profile{Link: wan.Link{Delay: delay}}, 1)
				r.settle()
				r.until(r.now.Add(time.Second))
				l := r.ends[0].links[class-1]
				if l.width.body != BodySize {
					t.Fatalf("bodies of %d bytes", l.width.body)
				}
				test(t, r, class, l)
			})
		}
	}
}

// sendMixed sends a large and a small message, and lets half a second pass.
func (r *rig) sendMixed(class wire.Class, round int) {
	r.send(0, class, 2*round, 4200)
	r.send(0, class, 2*round+1, 200)
	r.until(r.now.Add(500 * time.Millisecond))
}

// Acknowledgements of small messages must not hide the loss of all large ones.
func TestSmallerMTUWithMixedSizes(t *testing.T) {
	eachPath(t, func(t *testing.T, r *rig, class wire.Class, l *Link) {
		const rounds = 140 // includes the next search for a larger size
		grace := 1 + int(max(widthDoubt, 8*l.RTT())/(500*time.Millisecond))
		r.setMTU(1400)
		for i := range rounds {
			r.sendMixed(class, i)
			if !l.Up() {
				t.Fatalf("the link is down in round %d", i)
			}
		}
		seen := r.once(1, class)
		for number := 2 * grace; number < 2*rounds; number++ {
			if _, ok := seen[number]; !ok {
				t.Fatalf("message %d is lost, with bodies of %d bytes", number, l.width.body)
			}
		}
	})
}

func TestMTUBelowTheLeastSizeTakesTheLinkDown(t *testing.T) {
	eachPath(t, func(t *testing.T, r *rig, class wire.Class, l *Link) {
		r.setMTU(1000)
		deadline := r.now.Add(2*Life(class) + 5*time.Second)
		for i := 0; l.Up(); i++ {
			if r.now > deadline {
				t.Fatal("the link stays up")
			}
			r.sendMixed(class, i)
		}
		l.Reclaim(r.now)
		r.until(r.now.Add(10 * time.Second))
		if l.Up() {
			t.Fatal("the link is up again on the same path")
		}
		r.setMTU(1500)
		r.settle()
	})
}

// Segments also expire under congestion, but then others of the same size arrive.
func TestExpiryAmongArrivalsKeepsTheLinkUp(t *testing.T) {
	eachPath(t, func(t *testing.T, r *rig, class wire.Class, l *Link) {
		r.mangle = func(_ int, p packet) [][]byte {
			var d body
			if d.decode(p.body) == nil && d.hasSegment && d.number%13 == 0 && len(p.body) > 1000 {
				return nil
			}
			return [][]byte{p.body}
		}
		l.Changed()
		for i := range 60 {
			r.sendMixed(class, i)
		}
		if l.News() || l.counters.Expired < 5 {
			t.Errorf("the link went down: %v; %d messages expired", l.News(), l.counters.Expired)
		}
	})
}

// With a delay longer than their life, segments expire although they arrive.
func TestLongDelayKeepsTheLinkUp(t *testing.T) {
	t.Parallel()
	r := newRig(t, wan.Profile{Link: wan.Link{Delay: 600 * time.Millisecond}}, 1)
	r.settle()
	l := r.ends[0].links[wire.Timely-1]
	l.Changed()
	for i := range 10 {
		l.rtt = rtt{smooth: 200 * time.Millisecond, known: true} // the queue has just grown
		r.send(0, wire.Timely, i, 1000)
		r.until(r.now.Add(l.life + time.Millisecond))
		l.out.probeAt = r.now
		r.until(r.now.Add(time.Second))
	}
	if l.News() || l.counters.Expired != 10 {
		t.Errorf("the link went down: %v; %d messages expired", l.News(), l.counters.Expired)
	}
}
