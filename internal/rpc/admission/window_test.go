package admission

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

const ms = time.Millisecond

// model is a cluster whose replicas share one bottleneck behind a delay. It advances in steps of 2 ms.
type model struct {
	capacity float64       // updates per second
	delay    time.Duration // before the bottleneck
	jitter   time.Duration // added to it at random
	batches  bool          // the bottleneck finishes everything that has waited at once, as an application does
	perCall  time.Duration // of such a batch

	now, busy time.Time
	origins   []origin
	queue     []modelUpdate
	serving   int // at the front of queue
	extra     time.Duration
	rng       *rand.Rand
}

type origin struct {
	controller
	measured measurements
	waiting  float64
	inFlight load
	finished int
}

func (o *origin) admits(now time.Time) bool {
	o.measured.inFlight = o.inFlight
	return o.decide(now, &o.measured).admits(o.inFlight)
}

type modelUpdate struct {
	from              *origin
	inFlight          load
	admitted, arrives time.Time
}

var modelLoad = load{1, 100}

func newModel(replicas int, capacity float64, batches bool) *model {
	m := &model{capacity: capacity, batches: batches, delay: 30 * ms, rng: rand.New(rand.NewPCG(1, 2))}
	m.origins = slices.Repeat([]origin{{controller: newController(Target(500 * ms))}}, replicas)
	return m
}

// run offers a multiple of the capacity, and returns the finished multiple and the median latency.
// Updates that have waited for a second are refused.
func (m *model) run(offered float64, seconds int) (finished float64, median time.Duration) {
	const step = 2 * ms
	latencies := []time.Duration{0}
	each := offered * m.capacity / float64(len(m.origins))
	for i := range seconds * int(time.Second/step) {
		if m.now = m.now.Add(step); i%100 == 0 {
			m.extra = time.Duration(m.rng.Int64N(int64(m.jitter + 1)))
		}
		for j := range m.origins {
			o := &m.origins[j]
			o.waiting = min(o.waiting+each*step.Seconds(), each)
			for o.waiting >= 1 && o.admits(m.now) {
				o.waiting, o.inFlight = o.waiting-1, o.inFlight.plus(modelLoad)
				m.queue = append(m.queue, modelUpdate{o, o.inFlight, m.now, m.now.Add(m.delay + m.extra)})
			}
		}
		latencies = m.serve(latencies)
	}
	slices.Sort(latencies)
	return float64(len(latencies)) / float64(seconds) / m.capacity, latencies[len(latencies)/2]
}

func (m *model) serve(latencies []time.Duration) []time.Duration {
	for !m.busy.After(m.now) {
		for _, u := range m.queue[:m.serving] {
			o := u.from
			o.measured.speed.PerCall, o.measured.finished = m.perCall, sample{admitted: u.admitted, inFlight: u.inFlight}
			o.inFlight, o.finished = o.inFlight.minus(modelLoad), o.finished+1
			o.observe(m.now, batchFinished, &o.measured)
			latencies = append(latencies, m.now.Sub(u.admitted))
		}
		m.queue, m.serving = m.queue[m.serving:], 0
		for m.serving < len(m.queue) && !m.queue[m.serving].arrives.After(m.now) && (m.batches || m.serving == 0) {
			m.serving++
		}
		if m.serving == 0 {
			m.busy = m.now
			break
		}
		m.busy = m.busy.Add(m.perCall + time.Duration(float64(m.serving)/m.capacity*1e9))
	}
	return latencies
}

func eachModel(t *testing.T, test func(*testing.T, *model)) {
	for _, replicas := range []int{1, 4, 7} {
		for _, capacity := range []float64{100, 1000} {
			for _, batches := range []bool{false, true} {
				t.Run(fmt.Sprint(replicas, capacity, batches), func(t *testing.T) {
					m := newModel(replicas, capacity, batches)
					m.run(0.5, 5)
					test(t, m)
				})
			}
		}
	}
}

func (m *model) want(t *testing.T, what string, offered float64, seconds int, least float64, most time.Duration) {
	t.Helper()
	if finished, median := m.run(offered, seconds); finished < least || median > most {
		t.Errorf("%s: %.2f of the capacity in %v, want %.2f in %v", what, finished, median, least, most)
	}
}

func TestWindowHoldsTheTarget(t *testing.T) {
	eachModel(t, func(t *testing.T, m *model) {
		m.want(t, "overload", 3, 60, 0.9, 900*ms)
		for i, o := range m.origins {
			if share := float64(o.finished*len(m.origins)) / m.capacity / 60; share < 0.5 {
				t.Errorf("replica %d has had %.2f of its share", i, share)
			}
		}
		m.run(0.5, 5)
		m.want(t, "afterwards", 0.5, 5, 0.49, 110*ms)
	})
}

// A Byzantine leader suddenly makes updates take 9 to 12 round trips.
func TestTargetFollowsTheRoundTrip(t *testing.T) {
	for _, trip := range []time.Duration{30 * ms, 100 * ms, 300 * ms} {
		eachModel(t, func(t *testing.T, m *model) {
			for i := range m.origins {
				m.origins[i].measured.bound.RoundTrip = trip
			}
			m.delay = 3 * trip
			m.run(0.5, 10)
			m.delay, m.jitter = 9*trip, 3*trip
			m.run(0.5, 5)
			m.want(t, trip.String(), 0.5, 30, 0.475, 15*trip)
		})
	}
}

func TestSlowCallsAreNoQueue(t *testing.T) {
	eachModel(t, func(t *testing.T, m *model) {
		m.batches, m.perCall = true, 300*ms
		m.run(0.7, 10)
		m.want(t, "slow calls", 0.7, 60, 0.665, 3*time.Second)
	})
}

func TestWindowAfterACheapBurst(t *testing.T) {
	burst, grown := load{1024, 1 << 20}, load{4097, 4<<20 + 4<<10}
	for name, x := range map[string]struct {
		pause, cost time.Duration
		next, want  load
	}{
		"repeated bursts": {29 * time.Second, 0, burst, grown},
		"short pauses":    {time.Second, 0, modelLoad, grown},
		"light load":      {20 * time.Second, 0, modelLoad, initialWindow},
		"idle":            {time.Minute, 0, burst, initialWindow},
		"costlier":        {0, 10 * ms, modelLoad, load{200, grown.bytes}},
		"much costlier":   {0, 100 * ms, modelLoad, load{initialWindow.updates, grown.bytes}},
	} {
		c := newDriver()
		c.runBatch(burst, 0)
		c.m.speed.PerUpdate = x.cost
		for range 5 {
			c.runBatch(x.next, x.cost)
			c.wait(x.pause)
		}
		if c.window.size != x.want {
			t.Errorf("%s: the window is %v, want %v", name, c.window.size, x.want)
		}
	}
}

func TestWindowAfterALateBatch(t *testing.T) {
	for name, x := range map[string]struct {
		inFlight load
		cost     time.Duration
		want     load
	}{
		"pause":           {modelLoad, ms, initialWindow},
		"repeated pauses": {modelLoad, 3 * time.Second, initialWindow},
		"own updates":     {load{40, 4000}, ms, load{10, minWindow.bytes}},
		"own bytes":       {load{8, 256 << 10}, ms, load{2, 64 << 10}},
		"other origins":   {modelLoad, 100 * ms, minWindow},
	} {
		c := newDriver()
		c.m.speed.PerUpdate = x.cost
		c.runBatch(x.inFlight, 4*time.Second)
		if c.wait(29 * time.Second); c.window.size != x.want {
			t.Errorf("%s: after 29 s the window is %v, want %v", name, c.window.size, x.want)
		}
		if c.wait(time.Second); c.window.size != initialWindow {
			t.Errorf("%s: after 30 s the window is %v, want %v", name, c.window.size, initialWindow)
		}
	}
}

func TestQuickUpdatesJustifyAShareForFiveRounds(t *testing.T) {
	c, took := newDriver(), ms
	for round, want := range []int{256, 256, 256, 256, 8} {
		c.runBatch(modelLoad, took)
		if c.sweep(0, 1000); c.share.updates != want {
			t.Errorf("round %d justifies %d updates, want %d", round, c.share.updates, want)
		}
		took = time.Second
	}
}
