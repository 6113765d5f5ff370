package api

import (
	"context"
	"errors"
)

// Outcome says whether an update was executed. A reset, a forced reconfiguration or a restore can undo any outcome.
type Outcome uint8

// The outcomes.
const (
	Unknown     Outcome = iota // it may have been executed, or may be later; repeat it only with Resume
	Executed                   // it was executed once, even if its result is not available
	NotExecuted                // it was not executed and never will be, so Submit can repeat it
)

// String returns "executed", "not executed" or "unknown".
func (o Outcome) String() string {
	switch o {
	case Executed:
		return "executed"
	case NotExecuted:
		return "not executed"
	}
	return "unknown"
}

// OutcomeOf says whether an update was executed, given the error that a replica, client or follower returned in place
// of its result. The error may be nil, or wrapped with %w. Set resumed if the call was Resume: the failure of a retry
// does not show what became of earlier attempts. [Update.Do] keeps track of that.
func OutcomeOf(err error, resumed bool) Outcome {
	switch {
	case err == nil, errors.Is(err, ErrResultsDiffer):
		return Executed
	case errors.Is(err, ErrOutcomeUnknown):
		return Unknown
	case errors.Is(err, ErrResultLost):
		return Executed
	case resumed:
		return Unknown
	}
	return NotExecuted
}

// Retryable reports whether another attempt through the same replica, client or follower can help, after a pause. Its
// arguments are those of [OutcomeOf]. Retry with Submit if the outcome is [NotExecuted], and with Resume if it is
// [Unknown].
//
// It is false for an executed update, and for an error whose cause must be removed first, such as the payload, the
// key or a closed connection. If the outcome is then Unknown, read the application's state to find out.
func Retryable(err error, resumed bool) bool {
	switch outcome := OutcomeOf(err, resumed); {
	case outcome == Executed:
		return false
	case outcome == Unknown && !resumed: // the replicas may have the result, whatever ended the first attempt
		return true
	case errors.Is(err, ErrSessionExpired): // only Submit takes another number
		return !resumed
	}
	return errors.Is(err, ErrOverloaded) || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled)
}
