package admission

import (
	"testing"
	"time"
)

var (
	testBound   = Bound{View: 3 * time.Second, ViewChange: 2 * time.Second}
	testAssured = Assured{Updates: 1000, Bytes: 1e6, Overhead: 64}
)

// driver gives a controller its time and measurements, without a queue. The target is 1 s.
type driver struct {
	controller
	now time.Time
	m   measurements
}

func newDriver() *driver {
	return &driver{controller: newController(time.Second), now: time.Unix(1000, 0)}
}

func (d *driver) wait(t time.Duration) {
	d.now = d.now.Add(t)
	d.expire(d.now)
}

// runBatch admits a batch with the given load in flight, and finishes it.
func (d *driver) runBatch(inFlight load, takes time.Duration) {
	d.m.finished, d.now = sample{admitted: d.now, inFlight: inFlight}, d.now.Add(takes)
	d.observe(d.now, batchFinished, &d.m)
}

func (d *driver) sweep(longestWait time.Duration, share int) {
	d.m.longestWait, d.m.share = longestWait, share
	d.observe(d.now, queueSwept, &d.m)
}

func (d *driver) measureDelays(delays Delays) {
	d.m.delays = delays
	d.observe(d.now, delaysMeasured, &d.m)
}

// ask returns the limit while the given updates are in flight, the oldest of them for the given time.
func (d *driver) ask(updates int, age time.Duration) limit {
	d.m.inFlight, d.m.oldest = load{updates: updates}, time.Time{}
	if updates > 0 {
		d.m.oldest = d.now.Add(-age)
	}
	return d.decide(d.now, &d.m)
}

func TestLimitAndItsReason(t *testing.T) {
	for name, x := range map[string]struct {
		inFlight, held, share int
		age, shareAge         time.Duration
		assured               bool
		pace                  Pace
		viewChanges           uint64
		want                  int
		reason                reason
	}{
		"idle":                 {want: 64, reason: windowOpen},
		"last place":           {inFlight: 63, age: 1999 * ms, want: 64, reason: windowOpen},
		"full":                 {inFlight: 64, want: 64, reason: windowFull},
		"held places":          {inFlight: 60, held: 4, want: 60, reason: windowFull},
		"old batch":            {inFlight: 1, age: 2000 * ms, want: 0, reason: windowClosed},
		"full, with old batch": {inFlight: 64, age: 2000 * ms, want: 0, reason: windowFull},

		"window comes first":    {assured: true, inFlight: 1, age: 500 * ms, want: 64, reason: windowOpen},
		"prompt ordering":       {assured: true, inFlight: 64, age: 64 * ms, want: 64, reason: windowFull},
		"slow ordering":         {assured: true, inFlight: 64, age: 500 * ms, want: 500, reason: assuredLoad},
		"assured is never held": {assured: true, inFlight: 64, held: 9, age: 500 * ms, want: 500, reason: assuredLoad},
		"at the bound":          {assured: true, inFlight: 1, age: 3000 * ms, want: 3000, reason: assuredLoad},
		"beyond the bound":      {assured: true, inFlight: 1, age: 3001 * ms, want: 0, reason: windowClosed},
		"view change": {assured: true, inFlight: 1, age: 5000 * ms, viewChanges: 1,
			want: 5000, reason: assuredLoad},
		"short backlog": {assured: true, inFlight: 64, age: 1500 * ms, pace: Pace{Backlog: 500 * ms},
			want: 1000, reason: assuredLoad},
		"long backlog": {assured: true, inFlight: 64, age: 1500 * ms, pace: Pace{Backlog: 501 * ms},
			want: 64, reason: windowFull},
		"costly updates": {assured: true, inFlight: 64, age: 1000 * ms, pace: Pace{PerUpdate: 3 * ms},
			want: 334, reason: assuredLoad},

		"flood":          {inFlight: 1, age: 2000 * ms, share: 5, shareAge: 99 * ms, want: 5, reason: fairShare},
		"unproven share": {inFlight: 1, age: 2000 * ms, share: 500, want: 8, reason: fairShare},
		"used share":     {inFlight: 5, age: 2000 * ms, share: 5, want: 0, reason: windowClosed},
		"outdated share": {inFlight: 1, age: 2000 * ms, share: 5, shareAge: 100 * ms, want: 0, reason: windowClosed},
	} {
		c := newDriver()
		if x.assured {
			c.assured = testAssured
		}
		c.m = measurements{bound: testBound, held: load{updates: x.held}, pace: x.pace, viewChanges: x.viewChanges}
		c.sweep(0, x.share)
		c.wait(x.shareAge)
		if got := c.ask(x.inFlight, x.age); got.load.updates != x.want || got.reason != x.reason {
			t.Errorf("%s: the limit is %+v, want %d updates for reason %d", name, got, x.want, x.reason)
		}
	}
}

func TestTargetCoversFixedDelays(t *testing.T) {
	for name, x := range map[string]struct {
		bound         Bound
		perCall, want time.Duration
	}{
		"short delays":    {Bound{RoundTrip: ms, Turnaround: ms, OwnRoundTrip: ms, Write: ms}, ms, time.Second},
		"long links":      {Bound{RoundTrip: 200 * ms}, 0, 3 * time.Second},
		"lenient limit":   {Bound{Turnaround: time.Second}, 0, 2 * time.Second},
		"distant replica": {Bound{OwnRoundTrip: 400 * ms}, 0, 2 * time.Second},
		"slow disk":       {Bound{Write: 250 * ms}, 0, 2 * time.Second},
		"slow calls":      {Bound{RoundTrip: 200 * ms}, 500 * ms, 5500 * ms},
		"extreme delays":  {Bound{RoundTrip: time.Minute}, time.Minute, maxTarget},
	} {
		c := newController(time.Second)
		if got := c.target(&measurements{bound: x.bound, speed: Speed{PerCall: x.perCall}}); got != x.want {
			t.Errorf("%s: the target is %v, want %v", name, got, x.want)
		}
	}
}

func TestWindowFollowsOneBatch(t *testing.T) {
	for name, x := range map[string]struct {
		inFlight int
		took     time.Duration
		want     int
	}{
		"little load":   {1, 900 * ms, 64},
		"quick":         {64, 10 * ms, 257},
		"half the time": {64, 500 * ms, 129},
		"just in time":  {64, time.Second, 65},
		"late":          {64, 2 * time.Second, 32},
		"very late":     {64, time.Minute, 2},
		"late, a pause": {16, time.Minute, 64},
	} {
		c := newDriver()
		c.runBatch(load{updates: x.inFlight}, x.took)
		if got := c.ask(0, 0).load.updates; got != x.want {
			t.Errorf("%s: the window has %d updates, want %d", name, got, x.want)
		}
	}
}

// Each case begins with all three signs and a window of 16 updates. Some signs then continue for 10 s or longer.
func TestWhenAnOverloadEnds(t *testing.T) {
	type ends struct{ report, suspension, reduction, distrust int } // seconds
	for name, x := range map[string]struct {
		waits, full, closed int // seconds
		want                ends
	}{
		"all signs stop":  {want: ends{3, 3, 30, 30}},
		"long waits":      {waits: 10, want: ends{13, 13, 30, 40}},
		"lasting waits":   {waits: 50, want: ends{53, 30, 30, 80}},
		"full window":     {full: 10, want: ends{3, 3, 40, 30}},
		"exceeded bound":  {closed: 10, want: ends{3, 13, 40, 30}},
		"all of the time": {waits: 50, closed: 50, want: ends{53, 53, 80, 80}},
	} {
		c := newDriver()
		c.assured, c.m.bound = testAssured, testBound
		c.runBatch(initialWindow, 4*time.Second)
		var got ends
		for second := range 100 {
			if second <= x.waits {
				c.sweep(longWait, 0)
			}
			if second <= x.full {
				c.ask(16, 0)
			}
			if second <= x.closed {
				c.ask(1, 4*time.Second)
			}
			c.ask(0, 0)
			for end, lasts := range map[*int]bool{
				&got.report: c.overload.duration(c.now) > 0, &got.suspension: c.overload.suspended,
				&got.reduction: c.window.reduced(), &got.distrust: !c.overload.trustsRoundTrips(c.now),
			} {
				if lasts {
					*end = second + 1
				}
			}
			c.wait(time.Second)
		}
		if got != x.want {
			t.Errorf("%s: ends after %+v, want %+v", name, got, x.want)
		}
	}
}
