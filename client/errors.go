package client

import (
	"errors"
	"fmt"
)

// What became of an update that has no result. Compare with errors.Is.
var (
	// ErrOutcomeUnknown means that the time was over, the context was cancelled or the client was closed before f+1 replicas
	// agreed on a result. The update may have been executed, may be later, or never. Resume with the sequence number in
	// OutcomeUnknownError asks again without a risk of executing it twice.
	ErrOutcomeUnknown = errors.New("client: outcome unknown")
	// ErrOverloaded means that every connected replica refused the update. No correct replica has introduced it.
	ErrOverloaded = errors.New("client: every replica is overloaded")
	// ErrSessionExpired means that the cluster no longer remembers this client's session as far back as the update's number:
	// it cannot be executed any more, though it may have been before. The next update has a new number.
	ErrSessionExpired = errors.New("client: session expired")
	// ErrOversized means that the update is larger than the cluster allows.
	ErrOversized = errors.New("client: update too large")
	// ErrResultLost means that the update was executed but its result is no longer held, or is too large to be sent.
	ErrResultLost = errors.New("client: update executed, but its result is not available")
	// ErrResultsDiffer means that the update was executed, but that correct replicas returned different results for it, so that none can
	// be believed: the application is not deterministic, or not the same everywhere. It comes with an OutcomeUnknownError.
	ErrResultsDiffer = errors.New("the replicas' results differ")
	// ErrBadSignature means that the replicas do not accept the update's signature: client and cluster differ on who
	// authenticates updates. Or the update looks like a decision to change the cluster, and replicas have not voted
	// for it.
	ErrBadSignature = errors.New("client: signature refused")
	// ErrNotAdmitted means that the cluster's operators do not admit this client, or have removed it, or only let it
	// read. Updates that were under way then have it with an OutcomeUnknownError.
	ErrNotAdmitted = errors.New("client: the cluster does not admit this client: ask an operator to add its public key")
	// ErrClosed means that the client is closed.
	ErrClosed = errors.New("client: closed")
)

// OutcomeUnknownError is an ErrOutcomeUnknown with what it takes to ask again.
type OutcomeUnknownError struct {
	Seq   uint64 // of the update
	Cause error  // context.Canceled, context.DeadlineExceeded, ErrClosed, ErrNotAdmitted or ErrResultsDiffer
}

// Error implements error.
func (e *OutcomeUnknownError) Error() string {
	if errors.Is(e.Cause, ErrResultsDiffer) {
		return fmt.Sprintf("client: update %d was executed, but %v: is the application deterministic, and the same at all replicas?",
			e.Seq, e.Cause)
	}
	return fmt.Sprintf("%v: update %d: %v", ErrOutcomeUnknown, e.Seq, e.Cause)
}

// Unwrap makes errors.Is find ErrOutcomeUnknown and the cause.
func (e *OutcomeUnknownError) Unwrap() []error { return []error{ErrOutcomeUnknown, e.Cause} }
