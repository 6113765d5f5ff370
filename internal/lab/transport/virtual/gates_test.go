package virtual

import (
	"math"
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime/internal/lab/transport/emulate/wan"
	"github.com/primebft/prime/internal/net/datagram"
	"github.com/primebft/prime/internal/net/topology"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// everywhere changes all links.
func (r *rig) everywhere(change func(*wan.Link)) {
	r.t.Helper()
	for _, l := range r.o.Topology.Links {
		for _, way := range [][2]int{{l.A, l.B}, {l.B, l.A}} {
			if err := r.SetLink(way[0], way[1], change); err != nil {
				r.t.Fatal(err)
			}
		}
	}
}

// tail is how probable it is that a message needs more than so many repairs on its way over links that lose a
// share of all packets: it leaves twice, and then again and again.
func tail(loss float64, hops, repairs int) float64 {
	sum := make([]float64, repairs+1) // probability of exactly so many
	sum[0] = 1
	for range hops {
		next := make([]float64, repairs+1)
		for have, p := range sum {
			next[have] += p * (1 - loss*loss)
			for more := 1; have+more <= repairs; more++ {
				next[have+more] += p * math.Pow(loss, float64(more+1)) * (1 - loss)
			}
		}
		sum = next
	}
	rest := 1.0
	for _, p := range sum {
		rest -= p
	}
	return rest
}

// TestLoss: with a fifth of all packets lost on every link, no message of those that must not be lost is,
// though they fill the links; and TIMELY messages keep the bound.
func TestLoss(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	if underRace {
		t.Skip("a world has one goroutine")
	}
	const delay, hops, loss, bits = 10 * time.Millisecond, 3, 0.2, 10e6
	for _, paths := range []int{1, 2} {
		r := start(t, ring(6, bits, delay), Options{Paths: [wire.Classes]int{paths, 1, 1, 1}, Seed: 2})
		r.everywhere(func(l *wan.Link) { l.Loss = wan.Bernoulli(loss) })
		var timely []int
		bulk := 0
		for range 2000 {
			r.Run(r.Now().Add(10 * time.Millisecond))
			number, _ := r.say(1, group.SetOf(4), wire.Timely, 500)
			timely = append(timely, number)
			if _, ok := r.say(1, group.SetOf(4), wire.Bulk, 5000); ok {
				bulk++
			}
		}
		r.Run(r.Now().Add(10 * time.Second))
		var waits []time.Duration
		for _, n := range timely {
			if at := r.got[n][4]; at != 0 {
				waits = append(waits, at.Sub(r.born[n]))
			}
		}
		slices.Sort(waits)
		if got := len(r.order[4]) - len(waits); got != bulk || bulk < 1000 || r.twice != 0 {
			t.Errorf("%d paths: %d of %d BULK messages have arrived, %d twice", paths, got, bulk, r.twice)
		}
		packet := time.Duration(datagram.Payload+28) * 8 * time.Second / bits
		for repairs := range 4 {
			bound := hops*(delay+3*packet+5*time.Millisecond) + time.Duration(repairs)*(4*delay+25*time.Millisecond)
			late := len(timely) - len(waits)
			for _, w := range waits {
				if w > bound {
					late++
				}
			}
			most := math.Pow(tail(loss, hops, repairs), float64(paths)) * float64(len(timely))
			say := t.Logf
			if float64(late) > most+3*math.Sqrt(most)+1 {
				say = t.Errorf
			}
			say("%d paths: %d of %d messages take more than %v, %.1f may", paths, late, len(timely), bound, most)
		}
	}
}

// funnel is four nodes with fast links to a fifth, which has a slow one to the sixth.
func funnel(slow int64) *topology.Topology {
	t := ring(6, 0, time.Millisecond)
	t.Links = nil
	for a := 1; a <= 4; a++ {
		t.Links = append(t.Links, topology.Link{A: a, B: 5, Least: time.Millisecond, Rate: 100e6})
	}
	t.Links = append(t.Links, topology.Link{A: 5, B: 6, Least: time.Millisecond, Rate: slow})
	return t
}

// TestFlood: a source that sends more than the slowest link carries, all of it at the highest priority, leaves
// every correct source its share of that link.
func TestFlood(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	if underRace {
		t.Skip("a world has one goroutine")
	}
	const bits, header = 10e6, 170 // bytes that a message of this test takes on the wire beside its own
	for _, c := range []struct {
		size  int
		flood float64 // bits/s
	}{{1300, 3 * bits}, {100, bits / 2}} {
		r := start(t, funnel(bits), Options{Paths: [wire.Classes]int{1, 1, 1, 1}})
		offers := [5]float64{0, 1e6, 2e6, 8e6, c.flood}
		got := r.load(6, [5]int{0, 1000, 1000, 1000, c.size}, offers, 3*time.Second)
		sum, wants := 0.0, 0.0
		for from := 1; from <= 4; from++ {
			size := []float64{0, 1000, 1000, 1000, float64(c.size)}[from]
			got[from] *= (size + header) / size
			offers[from] *= (size + header) / size
			sum += got[from]
			if from > 2 {
				wants += got[from]
			}
		}
		t.Logf("floods of %d bytes: of %.2f Mbit/s with headers sources get %.2f, %.2f, %.2f and %.2f", c.size,
			sum/1e6, got[1]/1e6, got[2]/1e6, got[3]/1e6, got[4]/1e6)
		if got[1] < 0.98*offers[1] || got[2] < 0.98*offers[2] || got[3] < 0.9*wants/2 || sum < 0.9*bits {
			t.Errorf("floods of %d bytes: the correct sources get %.0f bits/s", c.size, got[1:4])
		}
	}
}

// load lets four sources send to a node, so many bits/s in messages of a size: the last at the highest
// priority. It returns what arrives of each after the first second.
func (r *rig) load(to group.ID, sizes [5]int, offers [5]float64, length time.Duration) (got [5]float64) {
	var next [5]clock.Instant
	of := map[int]int{}
	begin := r.Now()
	for r.Now() < begin.Add(length) {
		r.Run(r.Now().Add(time.Millisecond))
		for from := 1; from <= 4; from++ {
			class := wire.Bounded
			if from == 4 {
				class = wire.Timely
			}
			for next[from] = max(next[from], begin); next[from] < r.Now(); {
				number, _ := r.say(from, group.SetOf(to), class, sizes[from])
				of[number] = from
				next[from] = next[from].Add(time.Duration(float64(sizes[from]) * 8e9 / offers[from]))
			}
		}
	}
	for _, number := range r.order[to] {
		if r.got[number][to] > begin.Add(time.Second) {
			got[of[number]] += float64(sizes[of[number]]) * 8 / (length - time.Second).Seconds()
		}
	}
	return got
}
