package router

import (
	"time"

	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/rpc/outcome"
)

const (
	// maxDoublings limits the growth of the wait between retries.
	maxDoublings = 4
	// queueShare is the fraction of the default retry interval for which an overloaded replica keeps an update in its
	// queue before it refuses the update.
	queueShare = 4
)

// Send sends an update to the next replica, and sets both of its timers. An urgent update goes to as many replicas as
// it needs to reach f+1. If no link is ready, LinkUp or the retry timer sends it later.
func (r *Router) Send(u Update, now time.Time) {
	if !u.Sendable {
		return
	}
	r.recall(u, now)
	u.retryAt = now.Add(r.retryDelay(u, now))
	first := u.everAsked == 0
	for range max(1, r.missingUrgentCopies(u)) {
		l := r.nextLink(u, now)
		sent := l != nil && u.sendTo(l)
		if !sent {
			break
		}
	}
	if first {
		r.refillCopyBudget(now)
		r.involveHome(u, now)
	}
	r.scheduleCopy(u, now)
}

// Tick handles a timer of an update that is [Route.Due].
func (r *Router) Tick(u Update, now time.Time) {
	switch {
	case u.Outcome.State() == outcome.Refused && reached(u.LastTry, now):
		// Another copy would probably be unanswered at the deadline, and the caller would not learn of the overload.
	case reached(u.retryAt, now):
		u.Outcome.Retry()
		u.markMissed()
		r.Send(u, now)
	case reached(u.copyAt, now):
		if u.state == trialPending {
			r.sendTrialCopy(u, now)
		} else {
			r.sendEarlyCopy(u, now)
		}
		r.scheduleCopy(u, now)
		r.advanceCopyToProbe(u, now)
	}
}

// Refused sends an update to another replica, after a refusal that has not decided its outcome.
func (r *Router) Refused(u Update, by group.ID, now time.Time) {
	if !u.asked.Has(by) { // a faulty replica must not cause copies of updates that it never got
		return
	}
	if u.homeCopy && by == r.homeID() && u.last != by { // nor of those that another replica is working on
		return
	}
	r.judgeRefusal(u, by, now)
	r.recall(u, now)
	// A second copy for a replica that has not answered yet would leave the outcome unknown, even if it refuses.
	next := r.nextLink(u, now)
	if next != nil && !u.asked.Intersect(u.Outcome.Unsure()).Has(next.ID()) {
		r.Send(u, now)
	} else if u.asked.Minus(u.Outcome.Busy()) == 0 { // the timer was set for replicas that were working on the update
		if at := now.Add(r.nextBackoff(u.Route)); at.Before(u.retryAt) {
			u.retryAt = at
		}
	}
}

// BackOff postpones the retry of an update that every replica has refused. The pause doubles each time.
func (r *Router) BackOff(route *Route, now time.Time) {
	route.retryAt = now.Add(r.nextBackoff(route))
	route.StopMeasuring()
}

func (r *Router) nextBackoff(route *Route) time.Duration {
	route.backoff = min(max(2*route.backoff, r.cfg.MaxBackoff/queueShare), r.cfg.MaxBackoff)
	return route.backoff
}

// Broadcast sends an update whose number is spent to all remaining replicas. A replica that has stored the result sends
// it only when asked.
func (r *Router) Broadcast(u Update) {
	for _, l := range r.cfg.Links {
		if u.Sendable && !u.asked.Union(u.Outcome.Spent()).Has(l.ID()) {
			u.sendTo(l)
		}
	}
}

// LinkUp is called for each update when a replica connects. It sends an update that too few replicas have.
func (r *Router) LinkUp(u Update, now time.Time) {
	if u.asked == 0 || r.missingUrgentCopies(u) > 0 {
		r.Send(u, now)
	}
}

// LinkDown is called for each update when a replica disconnects, and may have lost its copy. If no other replica can
// take the update, its replies may be lost too, so it goes to the first f+1 replicas that reconnect.
func (r *Router) LinkDown(u Update, lost group.ID, now time.Time) {
	u.asked = u.asked.Without(lost)
	if u.last == lost {
		r.Send(u, now)
	}
	u.Urgent = u.Urgent || u.asked == 0
}

// missingUrgentCopies returns how many more replicas must get an urgent update to include a correct one.
func (r *Router) missingUrgentCopies(u Update) int {
	if !u.Urgent {
		return 0
	}
	return max(0, r.cfg.F+1-u.asked.Len())
}

// retryDelay returns how long to wait after the copy that is about to be sent. Beyond f+k, the wait doubles with each
// replica that may be working on the update, because asking more of them adds to their load. Busy replicas double it at
// most once, because a waiting update holds up the session window. Replicas that have executed it do not count.
func (r *Router) retryDelay(u Update, now time.Time) time.Duration {
	spent := u.Outcome.Spent()
	working := min(u.asked.Minus(spent).Len(), u.Outcome.Unsure().Minus(spent).Len()+1)
	doublings := max(0, working+1-max(1, r.cfg.Spare))
	if r.load.Overloaded(now) {
		doublings = max(doublings, 1)
	}
	return r.cfg.Retry << min(doublings, maxDoublings)
}

// nextLink returns the first ready link after the one that was asked last, or nil. The fixed order keeps a replica from
// attracting the retries. For an update that was never sent, the search starts at the result of chooseFirst.
func (r *Router) nextLink(u Update, now time.Time) Link {
	links, from := r.cfg.Links, r.lastAsked(u.Route)+1
	if from == 0 {
		from = r.chooseFirst(u, now)
	}
	// Prefer a replica that has had no turn, then one that has reconnected, then one that has not answered.
	for _, skip := range [...]group.Set{u.hadTurn(), u.tried(), u.Outcome.Voted().Union(u.Outcome.Busy())} {
		for i := range links {
			if l := links[(from+i)%len(links)]; !skip.Has(l.ID()) && l.Ready() {
				return l
			}
		}
	}
	return nil
}
