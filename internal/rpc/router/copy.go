package router

import "time"

// The copy timer sends an update to one more replica before its retry is due: a trial copy to a replica on trial, or an
// early copy because the update is late, which normally means four times the usual latency (choice.Ranking.Delay). A
// stalled cluster makes all updates late at once, so early copies have a budget.

const (
	// An early copy is paid for by copyCost executed updates. The client may owe the cost of copyBurst copies.
	copyCost, copyBurst = 16, 8
	// largeUpdate is the size from which sending an update to all replicas can be most of its latency.
	largeUpdate = 16 << 10
	// copyTick groups the copy timers, because the client visits all pending updates whenever one fires.
	copyTick = 5 * time.Millisecond
)

// mayCopy reports whether a trial copy or an early copy is allowed and could help.
func (r *Router) mayCopy(u Update, now time.Time) bool {
	if !r.cfg.Adaptive || u.Via != 0 || u.spreadTo != home {
		return false
	}
	if u.Outcome.Busy().Len() > r.cfg.F || r.load.Throttled(now) || r.load.Overloaded(now) {
		return false
	}
	holders := u.asked.Intersect(u.Outcome.Unsure()).Minus(u.Outcome.Spent())
	return holders.Len() <= r.cfg.Spare // among f+k+1 replicas, one works
}

// refillCopyBudget pays for one early copy in each half of the retry interval. A client with few updates would
// otherwise carry the debt of one fault to the next, however far apart they are.
func (r *Router) refillCopyBudget(now time.Time) {
	if r.copyDebt == 0 || !r.cfg.Adaptive {
		r.refilledAt = now
		return
	}
	period := r.cfg.Retry / 2
	periods := now.Sub(r.refilledAt) / period
	r.copyDebt = max(0, r.copyDebt-int(min(periods, copyBurst))*copyCost)
	r.refilledAt = r.refilledAt.Add(periods * period)
}

// scheduleCopy sets the copy timer.
func (r *Router) scheduleCopy(u Update, now time.Time) {
	if !r.cfg.Adaptive {
		return
	}
	if u.state == trialPending {
		u.copyAt = r.origin.Add(u.attempt.Began + r.headStart(u)) // a refusal must not postpone it
	} else {
		u.copyAt = r.origin.Add((r.elapsed(now) + r.ranking.Delay()).Truncate(copyTick))
	}
	r.pending.ReviewBy(u.copyAt)
}

// headStart returns the time from the start of a trial's measurement to its copy, so that only a much faster replica
// wins the trial. Large updates wait for each other on the current replica's link. A single copy avoids that queue, but
// the client's whole load would not, so such a copy starts later.
func (r *Router) headStart(u Update) time.Duration {
	if u.Size >= largeUpdate && r.pending.Bytes()-u.Size >= largeUpdate {
		return r.ranking.Usual() * 3 / 5
	}
	return r.ranking.Usual() / 4
}

// handicap returns the part of headStart that is added to a trial's latency instead of delaying its copy. That is the
// same for the replica on trial. But the client cannot see which replica has introduced the update, and with a
// handicap, a quick result from the current one is much less likely to win the trial. This matters between sites,
// where an attack makes a correct home's latency vary widely, and leaving home doubles the client's load (involveHome).
func (r *Router) handicap() time.Duration {
	if !r.ranking.Distant() {
		return 0
	}
	return r.ranking.Usual() / 4
}

// sendTrialCopy sends an update to the replica on trial. If that is not possible, the update measures no replica.
func (r *Router) sendTrialCopy(u Update, now time.Time) {
	l := r.cfg.Links[u.attempt.Replica]
	allowed := u.Sendable && r.mayCopy(u, now) && !u.tried().Has(l.ID())
	sent := allowed && u.sendTo(l)
	if sent {
		u.state = measuring
	} else {
		u.StopMeasuring()
	}
}

// sendEarlyCopy sends a late update to one more replica, preferably the current one, if the budget allows that.
func (r *Router) sendEarlyCopy(u Update, now time.Time) {
	if !u.Sendable || !r.mayCopy(u, now) {
		return
	}
	current, cost := r.Current(now), copyCost
	if r.stranded(u, current, now) {
		cost = 0 // the copy moves load, and adds none
	}
	if r.copyDebt+cost > copyBurst*copyCost {
		return
	}
	l := r.cfg.Links[current]
	if u.hadTurn().Has(l.ID()) {
		l = r.nextLink(u, now)
	}
	retryAt := now.Add(r.retryDelay(u, now))
	sent := l != nil && !u.tried().Has(l.ID()) && u.sendTo(l)
	if !sent {
		return
	}
	r.copyDebt += cost
	u.retryAt = retryAt
	if !r.forwardedAfterOverflow(u) {
		u.markMissed()
	}
	if cost > 0 {
		r.probeHolders(u, now)
	}
}

// stranded reports whether the only replica that has an update is not the current one, and has stopped working: it has
// failed its probe, or has not completed any update lately.
func (r *Router) stranded(u Update, current int, now time.Time) bool {
	holder := r.lastAsked(u.Route)
	dead := holder >= 0 && holder != current && r.cfg.Links[holder].Probe().failed(now)
	idle := u.state == measuring && r.ranking.Abandoned(u.attempt.Replica, r.elapsed(now))
	return u.asked.Len() == 1 && (dead || idle)
}
