package api

import (
	"errors"
	"fmt"

	"github.com/primebft/prime/internal/sys/errkind"
)

// Errors of a [Conn]. Test for them with errors.Is, not with ==. The packages prime, client and follow have further
// errors that only their own Conn returns. [OutcomeOf] and [Retryable] classify them all.
var (
	// ErrOutcomeUnknown means that an update has no result yet, but may have been executed or may be executed later.
	// Use errors.As with [*OutcomeUnknownError] to get the number for Resume. Test for this error first, because it
	// also matches its cause.
	ErrOutcomeUnknown = errkind.OutcomeUnknown.New("outcome unknown")
	// ErrOverloaded means that this attempt was refused because a queue is full. Pause, and repeat the same call.
	// If a client or follower has sent the update, the error also matches [ErrOutcomeUnknown], because a Byzantine
	// replica can refuse it and still introduce it later.
	ErrOverloaded = errkind.Overloaded.New("overloaded")
	// ErrOversized means that the payload exceeds limits.update_bytes, which is 64 KiB in a new cluster and at most
	// 1 MiB.
	ErrOversized = errkind.Oversized.New("payload is too large")
	// ErrResultLost means that the update was executed, but its result exceeds 1 MiB or is no longer stored. Read the
	// application's state instead.
	ErrResultLost = errkind.ResultLost.New("update executed, but its result is not available")
	// ErrResultsDiffer means that the update was executed, but a client or follower got different results from correct
	// replicas, so the application is not deterministic. It is the Cause of an [OutcomeUnknownError].
	ErrResultsDiffer = errors.New("the replicas' results differ")
	// ErrSessionExpired means that the replicas refuse the update's sequence number. The update is never executed,
	// unless the error is from Resume or also matches [ErrOutcomeUnknown]. The next Submit gets a valid number.
	// From Resume, it means that the replicas no longer remember the first attempt, or have executed its number with
	// another payload: read the application's state to find out.
	ErrSessionExpired = errkind.SessionExpired.New("session expired")
	// ErrNoQuery means that the application's Query method returned false for the payload.
	ErrNoQuery = errkind.NoQuery.New("the application does not accept the payload as a query; check the payload")
	// ErrQueryFailed means that the application's Query method panicked. The state is unchanged. Do not submit the
	// payload as an update, because a panic in Deliver stops every replica.
	ErrQueryFailed = errkind.QueryFailed.New(
		"the query failed: the application panicked; fix the payload or the application, whose log has the stack")
	// ErrQueriesUnsupported means that no application can answer queries, usually because it is not an app.Querier.
	ErrQueriesUnsupported = errkind.QueriesUnsupported.New("queries are not supported")
	// ErrNotReader means that the key of a client or follower is not one of the cluster's readers.
	ErrNotReader = errkind.NotReader.New("the key may not read")
	// ErrClosed means that the replica, follower or client is closed.
	ErrClosed = errkind.Closed.New("closed")
)

// OutcomeUnknownError adds to [ErrOutcomeUnknown] the number that Resume needs. Find it with errors.As.
type OutcomeUnknownError struct {
	Seq   uint64 // the update's number
	Cause error  // such as context.DeadlineExceeded or ErrClosed
}

// Error implements error.
func (e *OutcomeUnknownError) Error() string {
	return fmt.Sprintf("%v: update %d: %v", ErrOutcomeUnknown, e.Seq, e.Cause)
}

// Unwrap returns ErrOutcomeUnknown and the cause.
func (e *OutcomeUnknownError) Unwrap() []error { return []error{ErrOutcomeUnknown, e.Cause} }

// As lets errors.As find the error as the OutcomeUnknownError of package prime or client.
func (e *OutcomeUnknownError) As(target any) bool { return errkind.As(e, target) }
