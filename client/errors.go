package client

import (
	"errors"
	"fmt"

	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/rpc/outcome"
	"github.com/primebft/prime/internal/sys/errkind"
)

// Errors of an update that has no result. Test for them with errors.Is, which also matches the errors of the same name
// in the packages api, prime and follow. api.OutcomeOf and api.Retryable classify them.
var (
	// ErrOutcomeUnknown means that the update may have been executed, or may be executed later. Test for it first,
	// because the error also matches its cause. To retry without a duplicate, call Resume with the number in
	// [OutcomeUnknownError].
	ErrOutcomeUnknown = errkind.OutcomeUnknown.New("client: outcome unknown")
	// ErrOverloaded means that no correct replica has accepted the update, until the deadline or with [FailFast]. If it
	// was sent, the error also matches [ErrOutcomeUnknown], because a Byzantine replica can still introduce it.
	ErrOverloaded = errkind.Overloaded.New("client: every replica is overloaded")
	// ErrSessionExpired means that the update's number is older than the session that the cluster remembers, or was
	// used for another payload. The update is never executed, unless the error is from Resume or also matches
	// [ErrOutcomeUnknown]. The next update gets a valid number. A reset or a forced reconfiguration can undo this
	// outcome, like any other.
	ErrSessionExpired = errkind.SessionExpired.New("client: session expired")
	// ErrOversized means that the update exceeds limits.update_bytes, which is 64 KiB in a new cluster.
	ErrOversized = errkind.Oversized.New("client: update too large")
	// ErrResultLost means that the update was executed, but its result is no longer cached or is too large to send.
	ErrResultLost = errkind.ResultLost.New("client: update executed, but its result is not available")
	// ErrResultsDiffer means that the update was executed, but correct replicas returned different results: the
	// application is not deterministic, or differs between replicas. It is the Cause of an [OutcomeUnknownError].
	ErrResultsDiffer = outcome.ErrResultsDiffer
	// ErrBadSignature means that the replicas rejected the update's signature, because the client and the cluster
	// disagree on the auth setting. It is also returned for a payload that looks like a reconfiguration certificate but
	// lacks the votes. Except from Resume, it is the Cause of an [OutcomeUnknownError].
	ErrBadSignature = errors.New("client: signature refused")
	// ErrNotAdmitted means that the client's key is not admitted, was removed, or may only read. For an update in
	// flight, it is the Cause of an [OutcomeUnknownError]. An operator adds a key with prime change --add-client.
	ErrNotAdmitted = errors.New("client: the cluster does not admit this client: ask an operator to add its public key")
	// ErrGivenUp means that the cluster has lost a result or an answer that this client had accepted: all replicas were
	// restored from copies, or more than f are faulty. A query detects that. All calls then fail, until a reset or a
	// forced reconfiguration; a new Client accepts the loss. For an update in flight, it is the Cause of an
	// [OutcomeUnknownError].
	ErrGivenUp = errkind.GivenUp.New("client: the cluster has rolled back acknowledged updates")
	// ErrClosed means that the client is closed.
	ErrClosed = errkind.Closed.New("client: closed")
)

// Reasons why a call has waited until its deadline without sending anything.
var (
	errFull      = errkind.Overloaded.New("too many updates are in flight")
	errNoNumbers = errkind.Overloaded.New("the cluster has granted no sequence numbers; check that it has a quorum")
)

// rejections are the causes of the state outcome.Rejected.
var rejections = map[clientwire.Why]error{
	clientwire.Oversized:    ErrOversized,
	clientwire.BadSignature: ErrBadSignature,
	clientwire.NotClient:    ErrNotAdmitted,
	clientwire.Unavailable:  errors.New("its number is more than ten minutes ahead of ordered time; check the clocks"),
}

// OutcomeUnknownError adds to [ErrOutcomeUnknown] the number that [Client.Resume] needs.
type OutcomeUnknownError struct {
	Seq   uint64 // of the update
	Cause error  // such as the context's error, or another error of this package
}

// Error implements error.
func (e *OutcomeUnknownError) Error() string {
	if errors.Is(e.Cause, ErrResultsDiffer) {
		return fmt.Sprintf("client: update %d was executed, but %v: is the application deterministic, and the same at all replicas?",
			e.Seq, e.Cause)
	}
	return fmt.Sprintf("%v: update %d: %v", ErrOutcomeUnknown, e.Seq, e.Cause)
}

// Unwrap returns ErrOutcomeUnknown and the cause.
func (e *OutcomeUnknownError) Unwrap() []error { return []error{ErrOutcomeUnknown, e.Cause} }

// As lets errors.As find the error as the OutcomeUnknownError of package api or prime.
func (e *OutcomeUnknownError) As(target any) bool { return errkind.As(e, target) }
