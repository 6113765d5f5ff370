package router

import (
	"slices"
	"time"

	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/sys/choice"
)

// Apart from Reset, only the functions in this file change the current replica. The package comment lists the reasons.

// Current returns the index of the current replica, and can switch replicas: it first replaces one whose link is not
// ready, or returns to a home whose link is ready again (reason 1 in the package comment).
func (r *Router) Current(now time.Time) int {
	return r.ranking.Current(r.elapsed(now), r.ready).Replica
}

// chooseFirst returns the index of the replica that gets an update first, and starts the measurement.
func (r *Router) chooseFirst(u Update, now time.Time) int {
	if via := slices.IndexFunc(r.cfg.Links, func(l Link) bool { return int(l.ID()) == u.Via }); via >= 0 {
		return via
	}
	r.ranking.ForgetMisses(r.elapsed(now))
	current := r.Current(now)
	u.attempt = choice.Attempt{Replica: current, Began: r.elapsed(now)}
	if u.Urgent || u.Repeat || !r.ready(current) { // its latency would not be that of this replica
		return current
	}
	mayLeave := func() bool { return r.mayCopy(u, now) && !r.saturatesHome(now) }
	eligible := func(i int) bool { return (i == home || mayLeave()) && r.ready(i) }
	trial, due := r.ranking.Trial(r.elapsed(now), eligible)
	switch {
	case !due:
		u.state = measuring
		return r.chooseSpread(u, current, now)
	case trial.Replica == home || r.cfg.Policy == choice.Fastest:
		// This replica can win without being clearly faster, so it must handle the update alone.
		u.state, u.attempt = measuring, trial
		return trial.Replica
	default:
		// The replica on trial gets only a copy, so a faulty one cannot slow the update down.
		trial.Began -= r.handicap()
		u.state, u.attempt = trialPending, trial
		return current
	}
}

// judgeRefusal decides whether a refusal counts as a miss of the measured replica.
func (r *Router) judgeRefusal(u Update, by group.ID, now time.Time) {
	if u.state == unmeasured || r.cfg.Links[u.attempt.Replica].ID() != by {
		return
	}
	waited := now.Sub(u.Began)
	overflowed := u.Outcome.Overloaded().Has(by) && waited >= r.cfg.Retry/queueShare && waited < r.overflowLimit()
	switch {
	case r.load.Overloaded(now) && waited < r.cfg.Retry:
		// If clients left replicas that refuse promptly while others refuse too, all would end up at one replica.
		u.StopMeasuring()
	case overflowed && r.cfg.Adaptive && !u.attempt.Trial:
		// The replica's queue has overflowed. Moving the whole load would overflow the next one, so the update counts
		// only with its latency, and trials decide.
	default:
		u.markMissed()
	}
}

// overflowLimit returns the time up to which a refusal counts as the overflow of a correct replica's queue. Between
// sites, a rising load overflows it before the usual latency has followed, so any refusal that is not late counts.
func (r *Router) overflowLimit() time.Duration {
	if r.ranking.Distant() {
		return max(r.ranking.Usual(), r.ranking.Delay())
	}
	return r.ranking.Usual()
}

// forwardedAfterOverflow reports whether the measured replica has refused an update without missing it. An early copy
// then shows only that the next replica is slow. A retry still counts as a miss, so a faulty replica can use this
// exception only within the budget of early copies.
func (r *Router) forwardedAfterOverflow(u Update) bool {
	refusers := u.asked.Intersect(u.Outcome.Overloaded())
	return u.state == measuring && refusers.Has(r.cfg.Links[u.attempt.Replica].ID())
}

// Ending is the reason why an update is no longer pending.
type Ending uint8

// The endings.
const (
	Executed Ending = iota // the client has its result, or has seen it in the ordered stream
	TimedOut               // its deadline has passed
	Canceled               // its caller has canceled it
	Failed                 // any other error
)

// Finish is called once when an update ends, and counts it for or against the measured replica. The current replica
// changes here if it has missed the update, or if the update wins a trial for another replica.
func (r *Router) Finish(u Update, ending Ending, now time.Time) {
	if ending == Executed {
		r.copyDebt = max(0, r.copyDebt-1)
		r.creditSoleHolder(u, now)
	}
	r.finishSpread(u, ending, now)
	switch {
	case u.state == unmeasured, u.state == trialPending:
		// There is no measurement.
	case u.Outcome.Busy().Len() > r.cfg.F:
		// A correct replica was busy too, so the measured one is not to blame.
	case ending == Executed && u.state == measuring:
		r.recordSuccess(u, now)
	case ending == Executed && u.state == missed:
		excused := r.excuseHome(u, now)
		if !excused {
			r.recordMiss(u, now)
		}
	case ending == TimedOut, ending == Canceled && r.outlastedRetry(u, now):
		r.recordMiss(u, now)
	}
}

// recordSuccess gives the ranking the update's latency. A replica on trial becomes current if this wins its trial.
func (r *Router) recordSuccess(u Update, now time.Time) {
	r.ranking.Done(u.attempt, r.elapsed(now))
	if usual := r.ranking.Usual(); usual > 0 { // a slow Dial must not lengthen the wait after every later reset
		r.expected = min(r.expected, usual)
	}
	if u.attempt.Replica == home && !r.forwardedAfterOverflow(u) {
		r.home.lastServed, r.home.lateSince = u.Began, time.Time{}
	}
}

// recordMiss counts an update against the measured replica. A replica on trial loses its trial. The current replica is
// replaced by the one that was asked last, or by a later one if that is silent or is the current replica itself.
func (r *Router) recordMiss(u Update, now time.Time) {
	successor := r.firstResponsive(max(home, r.lastAsked(u.Route)), now)
	replaced := r.ranking.Missed(u.attempt, successor, r.elapsed(now))
	if replaced {
		r.scheduleMove(r.cfg.Links[u.attempt.Replica], now)
	}
}

// ReturnHome makes home current and discards all measurements. The client calls it when f+1 replicas have become
// overloaded. It undoes the moves that the first refusals have caused, because homes spread the load evenly.
func (r *Router) ReturnHome() {
	r.resetRanking()
	for route := range r.pending.Routes() {
		route.StopMeasuring()
	}
}
