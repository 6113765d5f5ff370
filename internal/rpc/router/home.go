package router

import (
	"time"

	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/sys/choice"
)

// Between sites, an attack can make a correct home almost as slow as the latency bound. Leaving it then is harmful: the
// next replica may be faulty, or have no rate to spare. So while homeProtected holds, home gets the measured updates
// and more time for it (involveHome), and an early copy alone does not make the client leave (excuseHome). These rules
// keep the caller's bound for a client with a correct home (docs/spec/latency-bound.md).

// homeGrace is the time that a protected home gets beyond the retry interval. The sum exceeds the latency bound within
// one view for the preset wan.
const homeGrace = 2 * time.Second

// refusalPeriods is the number of retry intervals after a refusal by home in which it gets neither copies nor extra
// time. That covers its early trials: the copies would double the load, and make it lose those trials.
const refusalPeriods = 3

// homeHistory is the recent behaviour of home. A zero time means that there was no such event.
type homeHistory struct {
	refusedAt  time.Time // when it last refused an update as overloaded
	lastServed time.Time // start of the last update that it completed without a miss
	lateSince  time.Time // start of the first update that it has missed since then
}

// NoteOverloaded records that a replica has refused an update as overloaded. Only home matters; see refusalPeriods.
func (r *Router) NoteOverloaded(replica group.ID, now time.Time) {
	if replica == r.homeID() {
		r.home.refusedAt = now
	}
}

// homeProtected reports whether the rules of this file apply.
func (r *Router) homeProtected(now time.Time) bool {
	return r.reliesOnHome(now) && !r.load.Overloaded(now)
}

// reliesOnHome reports whether the cluster spans sites, the client has the default retry interval and prefers home, and
// home is responsive.
func (r *Router) reliesOnHome(now time.Time) bool {
	if !r.cfg.Adaptive || r.cfg.Policy != choice.PreferHome || !r.ranking.Distant() {
		return false
	}
	link := r.cfg.Links[home]
	return link.Ready() && !link.Probe().failed(now)
}

// involveHome follows the first transmission of an update. If the update went to another replica, a protected home gets
// a copy. If it went to home, the retry is postponed by homeGrace, unless the deadline is too near.
func (r *Router) involveHome(u Update, now time.Time) {
	refusing := now.Sub(r.home.refusedAt) < refusalPeriods*r.cfg.Retry
	if u.state == unmeasured || refusing || !r.homeProtected(now) {
		return
	}
	chosen, postponed := u.last, u.retryAt.Add(homeGrace)
	switch {
	case chosen != r.homeID():
		u.homeCopy = u.sendTo(r.cfg.Links[home])
		u.last = chosen // the extra copy does not change the order of retries
	case postponed.Before(u.LastTry):
		u.retryAt = postponed
	}
}

// excuseHome reports whether to ignore a miss of an executed update, and records since when home has been late. Only a
// protected home is excused, outside a trial, and only while it behaves like a correct replica in a slow cluster: it
// has not refused the update or served a later one first, and has not been late for the retry interval plus homeGrace.
func (r *Router) excuseHome(u Update, now time.Time) bool {
	if u.attempt.Replica != home || u.attempt.Trial || !r.homeProtected(now) || u.Outcome.Busy().Has(r.homeID()) {
		return false
	}
	if r.home.lastServed.Sub(u.Began) > r.cfg.RoundTrip { // a correct replica introduces a client's updates in order
		return false
	}
	if r.home.lateSince.IsZero() {
		r.home.lateSince = u.Began
	}
	return max(now.Sub(u.Began), now.Sub(r.home.lateSince)) < r.cfg.Retry+homeGrace
}

// outlastedRetry reports whether an update has waited for the retry interval while home is protected. Canceling it then
// counts as a miss. Otherwise a faulty home could keep a client whose callers give up during homeGrace.
func (r *Router) outlastedRetry(u Update, now time.Time) bool {
	return now.Sub(u.Began) >= r.cfg.Retry && r.homeProtected(now)
}
