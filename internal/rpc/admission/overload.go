package admission

import "time"

const (
	// longWait is the shortest wait in the queue that is a sign of overload.
	longWait = 250 * time.Millisecond
	// acuteFor exceeds the pause of a refused client, which is up to two seconds.
	acuteFor = 3 * time.Second
	// overAfter covers the time in which callers back off and try other replicas.
	overAfter = 30 * time.Second
	// shortQueue is for how many updates a batch may wait without a sign of overload. Repeated pauses of an almost idle
	// application look like single costly updates.
	shortQueue = 4
)

// phase says how recently a sign of overload was seen. The package comment describes the values.
type phase uint8

const (
	acute phase = iota
	recovering
	over
)

// sign is one kind of evidence for an overload. The zero value has never been seen.
type sign struct{ last time.Time }

func (s *sign) see(now time.Time) { s.last = now }

func (s *sign) phase(now time.Time) phase {
	switch since := now.Sub(s.last); {
	case since < acuteFor:
		return acute
	case since < overAfter:
		return recovering
	}
	return over
}

// overload decides when an overload and each precaution against it end.
//
// The signs occur independently. A window can be full while no entry waits for long, because callers limit themselves.
// A pause under a light load causes long waits without pressure, and a burst can fill the window while the assured load
// fits.
type overload struct {
	// waits: an entry has waited for longWait.
	waits sign
	// pressure: a batch has found the window full, or both closed and reduced; or a late batch wasQueued.
	pressure sign
	// misfit: a batch has found no space in the window, and controller.assuredFits was false.
	misfit sign

	began     time.Time // when the first long wait of the latest overload began
	suspended bool      // the assured load is not admitted
}

// inherit keeps the pressure and the suspension of the previous epoch. It drops the waits in that epoch's queue, so
// round trips are trusted again.
func (o *overload) inherit(previous *overload) {
	o.pressure, o.misfit, o.suspended = previous.pressure, previous.misfit, previous.suspended
}

func (o *overload) observeWait(now time.Time, wait time.Duration) {
	if wait < longWait {
		return
	}
	if o.waits.phase(now) != acute {
		o.began = now.Add(-wait)
	}
	o.waits.see(now)
}

// duration returns the length of the overload that Status reports, or 0 if that has ended.
func (o *overload) duration(now time.Time) time.Duration {
	if o.waits.phase(now) != acute {
		return 0
	}
	return o.waits.last.Sub(o.began)
}

// restoresWindow reports whether a reduced window returns to initialWindow. Until then, it grows only by window.adapt.
// A pause under a light load causes no pressure, so the window returns at once.
func (o *overload) restoresWindow(now time.Time) bool { return o.pressure.phase(now) == over }

// trustsRoundTrips reports whether the queues of an overload can no longer be part of a measured round trip.
func (o *overload) trustsRoundTrips(now time.Time) bool { return o.waits.phase(now) == over }

func (o *overload) suspendAssured(now time.Time) {
	o.misfit.see(now)
	o.suspended = true
}

// resumeAssured ends a suspension once neither the misfit nor long waits are acute. Long waits cannot prolong it after
// the misfit is over, because the suspension itself may cause them.
func (o *overload) resumeAssured(now time.Time) {
	if !o.suspended {
		return
	}
	if misfit := o.misfit.phase(now); misfit == over || misfit == recovering && o.waits.phase(now) != acute {
		o.suspended = false
	}
}

// wasQueued reports whether a late batch has probably waited in a queue. Either more than a quarter of initialWindow
// was in flight with it, or it waited behind updates of any origin that are so costly that initialWindow would not
// finish in time. A pause under such a load counts too.
func wasQueued(s sample, took, target, perUpdate time.Duration) bool {
	costly := perUpdate > target/time.Duration(initialWindow.updates)
	return !s.inFlight.times(maxGrowth).within(initialWindow) || costly && took > shortQueue*perUpdate
}
