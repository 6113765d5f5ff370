package router

import (
	"sync/atomic"
	"time"
)

// Probe tells a dead replica from a slow one. All updates should leave a dead replica at once, but copying all updates
// of a slow one would add to an overload. Latency cannot tell them apart, because a view change delays the updates at
// all replicas. So the router sends a Ping, and the probe fails if no frame at all arrives before a deadline. A failed
// probe alone does not change the current replica.
//
// The exported methods are for the goroutine that reads the connection, and may run concurrently with the router.
type Probe struct {
	unanswered atomic.Bool // no frame has arrived since the Ping
	backlogged atomic.Bool // the replica may not be reading the connection, so its silence proves nothing

	sentAt   time.Time // of the Ping
	deadline time.Time
	timeout  time.Duration // from the Ping to the first deadline
}

// Heard records that a frame has arrived.
func (p *Probe) Heard() {
	if p.unanswered.Load() { // most frames need no write
		p.unanswered.Store(false)
	}
}

// SetBacklogged records whether the replica may have stopped reading the connection, and returns the previous value.
// The probe of a backlogged replica cannot fail.
func (p *Probe) SetBacklogged(backlogged bool) (was bool) { return p.backlogged.Swap(backlogged) }

// Backlogged returns the value that was set last.
func (p *Probe) Backlogged() bool { return p.backlogged.Load() }

// armed reports whether the probe fails at its deadline.
func (p *Probe) armed() bool { return p.unanswered.Load() && !p.backlogged.Load() }

func (p *Probe) failed(now time.Time) bool { return p.armed() && !now.Before(p.deadline) }

// silent reports whether the replica has had time to answer its Ping, and has not.
func (p *Probe) silent(now time.Time) bool {
	return p.unanswered.Load() && now.Sub(p.sentAt) >= p.timeout/4
}

// extendTo postpones the deadline of an armed probe.
func (p *Probe) extendTo(deadline time.Time) {
	if p.armed() && p.deadline.Before(deadline) {
		p.deadline = deadline
	}
}

// probeHolders starts a probe of each replica that has a late update, unless one is running.
func (r *Router) probeHolders(u Update, now time.Time) {
	for _, l := range r.cfg.Links {
		p := l.Probe()
		if !u.asked.Has(l.ID()) || p.unanswered.Load() {
			continue
		}
		p.unanswered.Store(true)
		p.timeout = r.ranking.Delay() / 2
		p.sentAt, p.deadline = now, now.Add(p.timeout)
		sent := l.Ping()
		if !sent {
			p.Heard()
		}
	}
}

// soleHolder returns the probe of the only replica that has an update, or nil.
func (r *Router) soleHolder(u Update) *Probe {
	if i := r.lastAsked(u.Route); i >= 0 && u.asked.Len() == 1 {
		return r.cfg.Links[i].Probe()
	}
	return nil
}

// creditSoleHolder extends the probe of the replica that must have introduced an executed update. The probe keeps
// running, because the replica may have introduced the update just before it crashed.
func (r *Router) creditSoleHolder(u Update, now time.Time) {
	if p := r.soleHolder(u); p != nil {
		p.extendTo(now.Add(p.timeout))
	}
}

// advanceCopyToProbe makes the copy timer fire no later than the probe of the update's only holder would fail.
func (r *Router) advanceCopyToProbe(u Update, now time.Time) {
	if p := r.soleHolder(u); p != nil && p.armed() && p.deadline.After(now) && p.deadline.Before(u.copyAt) {
		u.copyAt = p.deadline
	}
}

// scheduleMove sets the copy timers of all updates at the former current replica to the deadline of its probe. If the
// probe fails, they are stranded, and follow the client without using the budget.
func (r *Router) scheduleMove(former Link, now time.Time) {
	p := former.Probe()
	if !p.armed() {
		return
	}
	p.extendTo(now.Add(p.timeout / 4)) // its reply may be just behind those that completed the update
	for route := range r.pending.Routes() {
		if route.last == former.ID() && route.state != trialPending {
			route.copyAt = p.deadline
		}
	}
	r.pending.ReviewBy(time.Time{})
}

// firstResponsive returns the first index, starting at from, whose replica is not silent, or from if all are. The
// replica that got a copy last need not be the one that introduced the update.
func (r *Router) firstResponsive(from int, now time.Time) int {
	for step := range r.cfg.Links {
		if i := (from + step) % len(r.cfg.Links); !r.cfg.Links[i].Probe().silent(now) {
			return i
		}
	}
	return from
}
