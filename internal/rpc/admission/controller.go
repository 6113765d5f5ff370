package admission

import "time"

const (
	// maxTarget is a third of the default timeout of clients.
	maxTarget = 10 * time.Second
	// callsPerTarget lets an application spend three quarters of its time on records, however slow its calls are. An
	// update waits for two calls.
	callsPerTarget = 8
	// shareLifetime is for how long a measurement of the fair share is valid.
	shareLifetime = 2 * sweepInterval
)

// Target returns the lower bound of the target, for a value of timing.retransmit. With the presets, that time ends
// before clients retry.
func Target(retransmit time.Duration) time.Duration { return 550*time.Millisecond + retransmit/2 }

// Bound describes the time that ordering takes without a queue.
type Bound struct {
	View, ViewChange time.Duration // see bound.Terms
	Turnaround       time.Duration // the leader's limit
	RoundTrip        time.Duration // as the replicas have agreed on it; may be 0 if it is short
	OwnRoundTrip     time.Duration // between this replica and a quorum
	Write            time.Duration // of a few records to this replica's write-ahead log
}

// Speed is the application's recent speed, with the updates of all origins.
type Speed struct {
	PerCall   time.Duration // the time that a call takes regardless of its records
	PerUpdate time.Duration // the other time, for one update
}

// measurements are all of the controller's inputs besides the time. Each field has its latest value.
type measurements struct {
	bound Bound
	speed Speed

	// The Queue sets these for each decision.
	inFlight    load      // without the reserve; includes entries that are about to be submitted
	held        load      // the part of the window that the waiting entry may not use
	oldest      time.Time // the admission of the oldest batch in flight; zero if there is none
	viewChanges uint64    // since that admission
	pace        Pace      // current only if controller.needsPace

	// The Queue sets these for the event that is named.
	finished    sample        // batchFinished
	longestWait time.Duration // queueSwept: of the waiting entries
	share       int           // queueSwept: see Replica.FairShare
	delays      Delays        // delaysMeasured
}

// event says which measurements are new.
type event uint8

const (
	batchFinished  event = iota // a batch that used no reserve has its results
	queueSwept                  // every sweepInterval, while entries wait
	delaysMeasured              // on the replica's tick
)

// limit is the load below which another batch is admitted.
type limit struct {
	load   load
	reason reason
}

func (l limit) admits(inFlight load) bool { return inFlight.below(l.load) }

// reason is the rule that has set a limit. The package comment describes the values.
type reason uint8

const (
	windowOpen reason = iota
	assuredLoad
	fairShare
	windowFull
	windowClosed
)

// controller decides how much work may be in flight. It is deterministic, and not safe for concurrent use.
type controller struct {
	minTarget time.Duration // see Target
	assured   Assured

	window   window
	overload overload
	trips    RoundTrips // the confirmed ones
	share    load       // the limit for the reason fairShare
	sharedAt time.Time  // when share was computed
}

func newController(minTarget time.Duration) controller {
	return controller{minTarget: minTarget, window: window{size: initialWindow}}
}

// inherit continues with the controller of the previous epoch. Waits and latencies are measured again.
func (c *controller) inherit(previous *controller) {
	c.window.inherit(&previous.window)
	c.overload.inherit(&previous.overload)
	c.trips = previous.trips
}

// target returns the time within which a batch should finish. It covers the delays that admitting less would not
// shorten: a leader that uses its whole allowance, distance, a slow disk, and slow calls. The factors are empirical.
func (c *controller) target(m *measurements) time.Duration {
	b := &m.bound
	ordering := max(c.minTarget, min(max(15*b.RoundTrip, 2*b.Turnaround, 5*b.OwnRoundTrip, 8*b.Write), maxTarget))
	return max(ordering, min(ordering/2+callsPerTarget*m.speed.PerCall, maxTarget))
}

// observe learns from new measurements.
func (c *controller) observe(now time.Time, e event, m *measurements) {
	switch e {
	case batchFinished:
		c.expire(now)
		c.finish(now, m)
	case queueSwept:
		c.expire(now)
		c.overload.observeWait(now, m.longestWait)
		c.share, c.sharedAt = load{min(m.share, c.window.rounds.maxShare()), initialWindow.bytes}, now
	case delaysMeasured:
		c.confirmRoundTrips(now, m)
	}
}

// finish adapts the window to the batch m.finished.
func (c *controller) finish(now time.Time, m *measurements) {
	s, target := m.finished, c.target(m)
	took := max(now.Sub(s.admitted), time.Microsecond)
	c.window.adapt(s, took, target)
	c.window.limitByCost(m.speed.PerUpdate, target)
	c.window.rounds.add(now, s, took, c.minTarget)
	if took > target && wasQueued(s, took, target, m.speed.PerUpdate) {
		c.overload.pressure.see(now)
	}
}

// expire applies the rules for the window that depend only on the time.
func (c *controller) expire(now time.Time) {
	if c.overload.restoresWindow(now) {
		c.window.restore()
	}
	c.window.decay(now)
}

// decide returns the limit for a batch that asks for admission. The request is itself a measurement: if the window has
// no space for it, that can be a sign of overload.
func (c *controller) decide(now time.Time, m *measurements) limit {
	c.expire(now)
	c.overload.resumeAssured(now)

	window := c.windowLimit(now, m)
	if window.reason == windowOpen {
		return window
	}
	if window.reason == windowFull || c.window.reduced() {
		c.overload.pressure.see(now)
	}
	if c.assuredApplies(m) {
		if !c.assuredFits(now, m) {
			c.overload.suspendAssured(now)
		}
		if assured := c.assuredLimit(now, m); !c.overload.suspended && assured.admits(m.inFlight) {
			return assured
		}
	}
	if share := (limit{c.share, fairShare}); now.Sub(c.sharedAt) < shareLifetime && share.admits(m.inFlight) {
		return share
	}
	return window
}

// windowLimit returns the limit of the window alone. A very old batch closes the window, whose size may date from much
// faster times. If the window is both closed and full, the limit is zero and the reason is windowFull.
func (c *controller) windowLimit(now time.Time, m *measurements) limit {
	usable, closed := c.window.size.minus(m.held), !m.oldest.IsZero() && now.Sub(m.oldest) >= 2*c.target(m)
	l := limit{usable, windowOpen}
	if closed {
		l = limit{load{}, windowClosed}
	}
	if !m.inFlight.below(usable) {
		l.reason = windowFull
	}
	return l
}

// needsPace reports whether decide will read m.pace, which is too costly to measure for every batch.
func (c *controller) needsPace(now time.Time, m *measurements) bool {
	c.expire(now)
	return c.assuredApplies(m) && c.windowLimit(now, m).reason != windowOpen
}

// expectedLatency is a cautious estimate of the time that a batch will take if it is admitted now.
func (c *controller) expectedLatency(m *measurements) time.Duration {
	return min(c.window.rounds.slowest(), c.target(m)) * 3 / 2
}
