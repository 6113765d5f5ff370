package delivery

import (
	"slices"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
)

// A sample of the application's speed is complete with this many updates, or this much time.
const (
	sampleUpdates = 64
	sampleTime    = 100 * time.Millisecond
)

// contention is the factor by which other work on the same CPU may slow a call. Only more than that shows a fixed time.
const contention = 4

// sample is one or more calls of Deliver.
type sample struct {
	calls, updates int
	spent          time.Duration
}

// perUpdate returns the time of one update without the fixed time of the calls. That is an estimate, and so never
// accounts for everything.
func (s sample) perUpdate(perCall time.Duration) time.Duration {
	return max(s.spent-time.Duration(s.calls)*perCall, s.spent/4) / time.Duration(max(1, s.updates))
}

// speed estimates the time of a call as a fixed part and a part for each update. An application that waits 300 ms in
// every call is not saturated, and giving it fewer updates would only make each seem more expensive.
type speed struct {
	open, last, before sample // the incomplete sample, and the two latest complete ones
	reference          sample // one call, with which the next of a different size is compared
	perCall            time.Duration
	cheapest           time.Duration // the least time per update of any call
	recent             recentCalls
}

// note records a call.
func (s *speed) note(updates int, took time.Duration) {
	if updates == 0 {
		return
	}
	call := sample{1, updates, took}
	if each := took / time.Duration(updates); s.last.calls == 0 || each < s.cheapest {
		s.cheapest = each
	}
	small, large := s.reference, call
	if small.updates > large.updates {
		small, large = large, small
	}
	switch {
	case small.spent > 2*large.spent: // an outlier, or the application has changed
		s.reference = call
	case 2*large.updates >= 3*small.updates:
		slope := max(0, large.spent-small.spent) / time.Duration(large.updates-small.updates)
		// Between calls of similar size, noise could make a whole call seem fixed.
		fixed := max(0, small.spent-slope*time.Duration(small.updates))
		if small.spent < contention*s.cheapest*time.Duration(small.updates) {
			fixed = min(fixed, s.perCall)
		}
		if s.perCall = min(s.perCall, fixed); large.updates >= 3*small.updates {
			s.perCall, s.reference = fixed, call
		}
	case took > 2*s.reference.spent || took < s.reference.spent/2: // the application has changed
		s.reference = call
	}
	if fixed, ok := s.recent.add(call); ok {
		s.perCall, s.reference = fixed, call
	}
	s.perCall = min(s.perCall, took)
	s.open = sample{s.open.calls + 1, s.open.updates + updates, s.open.spent + took}
	if s.open.updates >= sampleUpdates || s.open.spent >= sampleTime || s.before.calls == 0 {
		s.open, s.last, s.before = sample{}, s.open, s.last
	}
}

// perUpdate returns the lower of the two latest estimates, so that one long call has no effect.
func (s *speed) perUpdate() time.Duration {
	if s.before.calls == 0 {
		return s.last.perUpdate(s.perCall)
	}
	return min(s.last.perUpdate(s.perCall), s.before.perUpdate(s.perCall))
}

// noteSpeed records the duration of a call. No-ops do not count, because any origin can cause them at no cost.
func (r *Records) noteSpeed(batch []app.Record, took time.Duration) {
	updates := 0
	for i := range batch {
		if batch[i].Update() {
			updates++
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.speed.note(updates, took)
	r.usage.note(batch, updates, took)
}

// Load returns the application's speed and backlog. Any goroutine may call it.
func (a *Applier) Load() clock.Load {
	r := a.records
	r.mu.Lock()
	defer r.mu.Unlock()
	b := &r.backlog
	load := clock.Load{PerUpdate: r.speed.perUpdate(), PerCall: r.speed.perCall}
	if !a.executes() {
		return load
	}
	load.Waiting = int(r.count - b.taken.records)
	// The first call of an epoch takes at least as long as it has been running.
	if c := a.call.Load(); c != nil && r.speed.last.calls == 0 && b.open() >= sampleUpdates {
		load.PerUpdate = (a.epoch.Load().Clock.Now() - time.Duration(c.advanced.Load())) / time.Duration(b.open())
		load.PerUpdate = min(load.PerUpdate, time.Millisecond) // it may hang instead
	}
	return load
}

// BusyFor estimates how long the application needs for its backlog.
func (a *Applier) BusyFor() time.Duration {
	load := a.Load()
	work := load.PerUpdate * time.Duration(load.Waiting)
	if c := a.call.Load(); c != nil && work > 0 {
		work -= a.epoch.Load().Clock.Now() - time.Duration(c.advanced.Load())
	}
	return max(0, work)
}

// Pace returns the part of Standing.BacklogAge since the last restore, and the lowest recent estimate of the time for
// one update. Under a light load, only the incomplete sample shows that a pause has ended.
func (a *Applier) Pace() (backlog, perUpdate time.Duration) {
	r, now := a.records, a.epoch.Load().Clock.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	if a.executes() && r.backlog.taken.ordinal < r.last {
		age, _ := r.measureBacklog(now)
		backlog = min(age, max(0, now-r.backlog.restored))
	}
	s := &r.speed
	if s.open.calls == 0 {
		return backlog, s.perUpdate()
	}
	return backlog, min(s.perUpdate(), s.open.perUpdate(s.perCall))
}

// usageMemory is the time constant of usage. It spans many calls, because each may have the updates of only one origin.
const usageMemory = 8 * time.Second

// usage is the application's recent time, in seconds, for each origin. Index 0 has the total.
type usage [group.MaxReplicas + 1]float64

// note divides the time of a call among its updates.
func (u *usage) note(batch []app.Record, updates int, took time.Duration) {
	keep, each := float64(usageMemory)/float64(usageMemory+took), took.Seconds()/float64(max(1, updates))
	for i := range u {
		if u[i] *= keep; u[i] < 1e-12 { // subnormal numbers are slow
			u[i] = 0
		}
	}
	u[0] += took.Seconds()
	for i := range batch {
		if batch[i].Update() {
			u[min(int(batch[i].Origin), group.MaxReplicas)] += each
		}
	}
}

// FairShare returns how many updates this replica may have in flight although the application is behind. If another
// origin has had more than twice an equal share of its time, and a third more than this replica, that is three
// quarters of that origin's part of the backlog, up to what takes the target time.
// Otherwise, or if the backlog takes less than half of the target, it is 0.
func (a *Applier) FairShare(target time.Duration) int {
	load, r, self := a.Load(), a.records, a.epoch.Load().Self
	r.mu.Lock()
	defer r.mu.Unlock()
	most := slices.Max(r.usage[1:])
	equal := r.usage[0] / float64(a.epoch.Load().Group.N())
	if load.PerUpdate*time.Duration(load.Waiting) <= target/2 || most <= max(2*equal, r.usage[self]/0.75) {
		return 0
	}
	// With more than an equal part each, correct replicas would together keep lengthening the backlog. An origin that
	// uses less than this replica counts in proportion, and so counts in full once it claims its own part.
	active := 1.0
	for id := 1; id < len(r.usage); id++ {
		if used := r.usage[id]; id != int(self) && used > r.usage[0]/1000 {
			active += used / max(used, r.usage[self])
		}
	}
	return min(int(min(0.75*most/r.usage[0], 1/active)*float64(load.Waiting)), int(target/load.PerUpdate))
}
