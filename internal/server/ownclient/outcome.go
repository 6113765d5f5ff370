package ownclient

import (
	"errors"
	"fmt"

	"github.com/primebft/prime/internal/rpc/outcome"
	"github.com/primebft/prime/internal/server/node"
	"github.com/primebft/prime/internal/sys/errkind"
)

// Result is the outcome of an update. It has the fields of prime.Result, in their order.
type Result struct {
	Epoch   uint32
	Ordinal uint64
	Index   uint32
	Client  [32]byte
	Seq     uint64
	Result  []byte
}

// The errors of updates, which package prime describes.
var (
	ErrOutcomeUnknown = errkind.OutcomeUnknown.New("outcome unknown")
	ErrResultLost     = errkind.ResultLost.New("executed before, and its result is no longer held")
	ErrSessionExpired = errkind.SessionExpired.New("session expired")
)

// OutcomeUnknown is ErrOutcomeUnknown with the number of the update, and why nobody knows. It has the fields of
// prime.OutcomeUnknownError.
type OutcomeUnknown struct {
	Seq   uint64
	Cause error
}

// Error implements error.
func (e *OutcomeUnknown) Error() string {
	return fmt.Sprintf("%v: the update was accepted: %v", ErrOutcomeUnknown, e.Cause)
}

// Unwrap makes errors.Is find ErrOutcomeUnknown and the cause.
func (e *OutcomeUnknown) Unwrap() []error { return []error{ErrOutcomeUnknown, e.Cause} }

// unknown returns the error of an accepted update. Of a cause that tells programs to submit the update again, or that
// it was executed, only the text remains. The cause of a context can be the error of another update.
func unknown(seq uint64, cause error) error {
	for _, refusal := range []error{node.ErrApplication, node.ErrOverloaded, node.ErrReplicaUpdates,
		node.ErrFalseDecision, outcome.ErrResultsDiffer} {
		if errors.Is(cause, refusal) {
			cause = errors.New(cause.Error())
		}
	}
	return &OutcomeUnknown{seq, cause}
}

// qualify turns the refusal of a second copy into an unknown outcome, because the first may have been executed.
func (w *waiter) qualify(seq uint64, err error) error {
	if !w.again || outcome.Of(err, false) != outcome.Never || errors.Is(err, ErrReserved) ||
		w.resumed && !errors.Is(err, node.ErrOversized) { // errors of Resume refer only to the retry
		return err
	}
	return unknown(seq, err)
}
