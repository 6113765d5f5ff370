package router

import (
	"time"

	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/rpc/outcome"
	"github.com/primebft/prime/internal/sys/choice"
)

// measurement is the state of an update as a sample of one replica's latency. The package comment has the transitions.
type measurement uint8

const (
	unmeasured   measurement = iota // the update's end does not affect the ranking
	trialPending                    // the current replica has the update, and the one on trial gets it at copyAt
	measuring                       // the update's latency counts for the measured replica
	missed                          // the measured replica refused the update or was late
)

// Route is the router's state for one update. The client stores it with the update, so routing allocates nothing. The
// zero value is an ordinary update that has not been sent.
type Route struct {
	// Via is the ID of the replica that gets the update first. With 0, the router chooses.
	Via int
	// Urgent sends the update to f+1 replicas at once. The router sets it when replies may have been lost.
	Urgent bool

	state     measurement
	homeCopy  bool           // home got a copy at the start, although another replica was chosen
	spreadTo  uint8          // the index of the replica whose share includes the update, or home
	last      group.ID       // the replica that was asked last; retries continue after it
	asked     group.Set      // replicas that were sent the update on their present connections
	everAsked group.Set      // the same, including those whose connections were lost since
	attempt   choice.Attempt // the measured replica; invalid in the state unmeasured; backdated by Router.handicap

	retryAt time.Time
	copyAt  time.Time
	backoff time.Duration // the last pause after every replica refused the update
}

// Asked returns the replicas that were sent the update and have not been disconnected since.
func (r *Route) Asked() group.Set { return r.asked }

// RetryAt returns when the retry timer fires, or zero if it is not set.
func (r *Route) RetryAt() time.Time { return r.retryAt }

// CopyAt returns when the copy timer fires, or zero if it is not set.
func (r *Route) CopyAt() time.Time { return r.copyAt }

// Due reports whether a timer has fired, so that the client must call [Router.Tick].
func (r *Route) Due(now time.Time) bool { return reached(r.retryAt, now) || reached(r.copyAt, now) }

// StopMeasuring keeps the update from counting for or against any replica.
func (r *Route) StopMeasuring() { r.state = unmeasured }

// DiscountLag keeps a replica that delays results from deciding a trial. excess is how much longer than usual the
// client has waited between the update's first reply and its result. Home does not lose its trial for a longer wait,
// and no other replica wins for a shorter one. The caller must call it before [Router.Finish].
func (r *Route) DiscountLag(excess time.Duration) {
	if r.attempt.Trial && (r.attempt.Replica == home) == (excess > 0) {
		r.attempt.Began += excess
	}
}

// Reconfigure forgets which replicas were asked, because others may have their IDs now. The update becomes urgent: if
// it was executed, f+1 replicas must be asked to send the result again.
func (r *Route) Reconfigure() {
	r.asked, r.everAsked, r.last, r.homeCopy, r.Urgent = 0, 0, 0, false, true
	r.StopMeasuring()
}

// markMissed records that the client turns to another replica because of the measured one.
func (r *Route) markMissed() {
	if r.state != unmeasured {
		r.state = missed
	}
}

// Update describes a pending update for the duration of one call to the router.
type Update struct {
	*Route
	Outcome *outcome.Update // the replicas' statements; the router records each copy and retry in it

	Seq      uint64
	Size     int       // of the payload
	Began    time.Time // when it became pending
	LastTry  time.Time // when it becomes too late to send it into an overload
	Repeat   bool      // an earlier call has sent it, so its result may come from a cache
	Ordered  bool      // it belongs to a batch that is executed in order
	Sendable bool      // false while it is being signed, and after its number was refused
}

// tried returns the replicas that were asked, or have answered without being asked.
func (u Update) tried() group.Set { return u.asked.Union(u.Outcome.Spent()).Union(u.Outcome.Busy()) }

// hadTurn is like tried, but a replica cannot leave this set by reconnecting. Faulty replicas could otherwise pass an
// update back and forth.
func (u Update) hadTurn() group.Set { return u.tried().Union(u.everAsked) }

// sendTo queues the update for one replica. It returns false if the link is not ready.
func (u Update) sendTo(l Link) bool {
	queued := l.Submit(u.Seq)
	if queued {
		id := l.ID()
		u.Outcome.Send(id)
		u.asked, u.everAsked, u.last = u.asked.With(id), u.everAsked.With(id), id
	}
	return queued
}

// reached reports whether a timer is set and has fired.
func reached(timer, now time.Time) bool { return !timer.IsZero() && !now.Before(timer) }
