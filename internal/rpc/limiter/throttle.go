package limiter

import (
	"time"

	"github.com/primebft/prime/internal/rpc/outcome"
)

const (
	// promptShare is the fraction of the retry interval within which an update counts as prompt. By default that is as
	// long as an overloaded replica normally keeps an update in its queue.
	promptShare = 4
	// slowRise is how many slower updates raise the limit by one, in a period that began with congestion.
	slowRise = 4
	// cautiousPeriods is the number of periods without congestion in which the limit rises by a quarter. After that it
	// doubles, so that a client recovers even if a slow replica or network keeps its updates from being prompt.
	cautiousPeriods = 4
)

// throttle is a limit on the pending updates. The zero value is the state off.
type throttle struct {
	limit        int
	periodEnd    time.Time
	quietPeriods int  // that have ended since the last congestion
	heldBack     bool // Admit has returned false in this period
	slowUpdates  int  // that have ended in this period, in time and without a refusal
}

func (t *throttle) on() bool { return !t.periodEnd.IsZero() }

// endPeriod makes the transition after a period without congestion. If the program still exceeds the limit, the limit
// only rises, because lifting it would release the whole overload again.
func (t *throttle) endPeriod(cfg Config) {
	if !t.heldBack || t.limit >= cfg.Window {
		*t = throttle{}
		return
	}
	rise := t.limit/4 + 1
	if t.quietPeriods >= cautiousPeriods {
		rise = t.limit
	}
	*t = throttle{limit: t.limit + rise, periodEnd: t.periodEnd.Add(cfg.Retry), quietPeriods: t.quietPeriods + 1}
}

// Throttled reports whether the throttle is on. The limiter has no timer, so this first ends the elapsed periods.
func (l *Limiter) Throttled(now time.Time) bool {
	t := &l.throttle
	for t.on() && !now.Before(t.periodEnd) {
		t.endPeriod(l.cfg)
	}
	return t.on()
}

// MayRise reports whether time alone can raise or lift the limit. Waiting calls must then call Admit periodically.
func (l *Limiter) MayRise() bool { return l.throttle.on() }

// Admit reports whether one more update may join the given number of pending ones. A denial is recorded, and keeps the
// throttle on for the next period.
func (l *Limiter) Admit(pending int, now time.Time) bool {
	if !l.Throttled(now) || pending < l.throttle.limit {
		return true
	}
	l.throttle.heldBack = true
	return false
}

// Refused is called when a busy replica has refused the update u, which is one of so many pending updates. byAll says
// that every reachable replica has now refused it. Each update lowers the limit once, so that the limit does not fall
// below the number of updates that the replicas have admitted.
func (l *Limiter) Refused(call *Call, u *outcome.Update, byAll bool, pending int, now time.Time) {
	t, on := &l.throttle, l.Throttled(now)
	if !l.congested(u) || !on && !byAll {
		return
	}
	if !on {
		t.limit = pending
	}
	if !call.congested {
		call.congested = true
		t.limit = max(1, min(t.limit, l.cfg.Window)-1)
	}
	t.periodEnd, t.quietPeriods = now.Add(l.cfg.Retry), 0
}

// Finish is called when an update ends that has been pending since began, and may raise the limit. Refusals arrive
// seconds after the excess that caused them, so at first the limit rises quickly only while updates are prompt.
func (l *Limiter) Finish(call *Call, u *outcome.Update, began, now time.Time) {
	if !l.Throttled(now) || call.congested || l.congested(u) || u.State() == outcome.Unsent {
		return
	}
	t := &l.throttle
	switch {
	case now.Sub(began) < l.cfg.Retry/promptShare:
		t.limit++
	case u.Overloaded() == 0 && now.Before(call.deadline):
		t.slowUpdates++
		if t.quietPeriods > 0 || t.slowUpdates%slowRise == 0 {
			t.limit++
		}
	}
}

// congested reports whether two correct replicas, or all of a smaller cluster, have refused an update as overloaded
// since its last retry.
func (l *Limiter) congested(u *outcome.Update) bool {
	return u.Overloaded().Len() >= min(l.cfg.F+2, l.cfg.N)
}
