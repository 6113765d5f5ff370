// Package limiter decides how much the Go client sends to an overloaded cluster, and which waiting call goes next.
// Without it, each excess update would be signed, sent to every replica and refused by each, which takes CPU time from
// the updates that can be served.
//
// Start at [Limiter.Admit], then read [Limiter.Refused] and [Limiter.Finish]. The limiter reads no clock, does no I/O
// and never blocks: it is given the time, and the client does the waiting. The client serializes all calls.
//
// # States
//
// The throttle (throttle.go) limits the number of pending updates. It works in periods of one retry interval. An update
// is congested if f+2 replicas have refused it as overloaded.
//
//	state  event                                                   effect
//	off    every reachable replica has refused a congested update  on, with a limit just below the pending updates
//	on     an update becomes congested                             the limit falls by one, and the period restarts
//	on     an update ends without congestion                       the limit rises by at most one
//	on     a period ends in which the limit held an update back    the limit rises by a quarter, and later doubles
//	on     any other period ends, or one with a limit of Window    off
//
// Independently, the cluster counts as overloaded for three retry intervals after f+1 replicas have refused any updates
// (overload.go). This weaker signal holds no update back. It shrinks batches, and makes the router send fewer copies.
//
// Calls that cannot be sent yet wait in a line (line.go). It serves the oldest call first, or the newest while calls
// are missing their deadlines. A small or resumed update can pass a call that lacks other capacity, but only
// [MaxOvertakes] of them can.
//
// # Invariants
//
//   - f Byzantine replicas cannot make the cluster count as overloaded. Even together with one overloaded correct
//     replica, they can neither start the throttle nor keep its limit down, if the client has further replicas.
//   - The limit is at least one, and each update lowers it at most once.
//   - At most one call has the turn, and the line is empty if none has.
package limiter

import "time"

// Config holds the parameters that follow from the client's configuration and its distance from the cluster.
type Config struct {
	N, F    int
	Window  int           // the most updates that can be pending without the throttle
	Retry   time.Duration // the retry interval
	Timeout time.Duration // of a call without a deadline
}

// Limiter limits the load of one client. The zero value is ready after a call of Configure.
type Limiter struct {
	cfg      Config
	throttle throttle
	overload overload
	results  results
	line     line
}

// Configure sets the parameters, and keeps all state.
func (l *Limiter) Configure(cfg Config) { l.cfg = cfg }

// Call is the limiter's state for one update, from the moment at which the program submits it.
type Call struct {
	start, deadline time.Time
	margin          time.Duration // see LastTry
	congested       bool
}

// NewCall returns the state of a call that starts now, with the given retry interval.
func NewCall(now, deadline time.Time, retry time.Duration) Call {
	return Call{start: now, deadline: deadline, margin: min(retry, deadline.Sub(now)/2)}
}

// Deadline returns when the call times out.
func (c *Call) Deadline() time.Time { return c.deadline }

// LastTry returns when it becomes too late to send the update into an overload: one retry interval before the deadline,
// or halfway through a short timeout.
func (c *Call) LastTry() time.Time { return c.deadline.Add(-c.margin) }

// Congested reports whether the update has ever lowered the throttle's limit.
func (c *Call) Congested() bool { return c.congested }
