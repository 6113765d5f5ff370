package prime

import (
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/apply/recovery"
	"github.com/primebft/prime/internal/server/node"
	"github.com/primebft/prime/internal/server/ownclient"
	"github.com/primebft/prime/internal/server/replica"
	"github.com/primebft/prime/internal/sys/dirlock"
	"github.com/primebft/prime/internal/sys/errkind"
)

// Errors that callers can test for with errors.Is, which also matches the errors of the same name in the packages api,
// client and follow. The returned errors add details and a remedy.
var (
	// ErrOverloaded means that a queue is full, or that the call has no deadline and the replica's disk or application
	// hangs. The update was not accepted; try again later. Use errors.As with [*Overloaded] to find the setting that
	// limits a full queue.
	ErrOverloaded = node.ErrOverloaded
	// ErrOversized means that the update exceeds limits.update_bytes, which is 64 KiB in a new cluster. It was not
	// accepted, unless the error also matches [ErrOutcomeUnknown].
	ErrOversized = node.ErrOversized
	// ErrFalseDecision means that the payload is reserved for the protocol, for example because it looks like a
	// reconfiguration certificate but lacks the votes. It was not executed. Use prime change to reconfigure a cluster.
	ErrFalseDecision = node.ErrFalseDecision
	// ErrReplicaUpdates means that the cluster has replicas_submit = false, as a new cluster does. The update was not
	// accepted; submit it with a client's key, or create the cluster with --replicas-submit.
	ErrReplicaUpdates = node.ErrReplicaUpdates
	// ErrApplication means that this replica cannot take updates: its application has failed or is too far behind, or
	// its peers exclude it because it is proven faulty or has lost state. The update was not accepted; submit it to
	// another replica.
	ErrApplication = node.ErrApplication
	// ErrExcluded is another name for ErrApplication.
	ErrExcluded = ErrApplication
	// ErrClosed means that the replica is closed or closing.
	ErrClosed = node.ErrClosed
	// ErrOutcomeUnknown means that an update was accepted, but its result did not arrive in time. It may have been
	// executed, or may be executed later, but never twice. The error also wraps the cause; see [OutcomeUnknownError].
	// It never matches [ErrOverloaded] or [ErrApplication].
	ErrOutcomeUnknown = ownclient.ErrOutcomeUnknown
	// ErrResultLost means that the update was executed earlier, and this replica no longer has its result.
	ErrResultLost = ownclient.ErrResultLost
	// ErrSessionExpired means that the replicas no longer remember enough of the client's session to tell whether the
	// update is new, or that another update has used its number. They do not execute it.
	ErrSessionExpired = ownclient.ErrSessionExpired
	// ErrRecordsGone means that the replica no longer has the requested records. Use errors.As with [*RecordsGone] to
	// find the oldest available ordinal.
	ErrRecordsGone = delivery.ErrRecordsGone
	// ErrFolderUsed means that a replica has run in this data directory without recording what it signed, and cannot
	// get a new key.
	ErrFolderUsed = dirlock.ErrUsed
	// ErrFolderInUse means that another process has locked the data directory.
	ErrFolderInUse = dirlock.ErrInUse
	// ErrCrashed means that the replica stopped because an internal check failed or its application panicked.
	// After a panic, the error's first line names the ordinal, and the stack follows.
	ErrCrashed = node.ErrCrashed
	// ErrApplicationDiffers means that the replica refuses to start, because its application's state has twice differed
	// from that of a quorum.
	ErrApplicationDiffers = recovery.ErrDiffers
	// ErrStorage means that a durable replica cannot use its write-ahead log, and therefore stopped or refuses to
	// start.
	ErrStorage = node.ErrStorage
	// ErrRemoved means that operators have removed this replica from the cluster. Do not restart it.
	ErrRemoved = replica.ErrRemoved
	// ErrGivenUp means that a reset or a forced reconfiguration has discarded updates that this replica executed. Load
	// its configuration again, and open it with an empty application.
	ErrGivenUp = replica.ErrGivenUp
	// ErrReset is another name for ErrGivenUp.
	ErrReset = ErrGivenUp
	// ErrEpochEnded means that a replica opened with [WithTransport] stopped, or refuses to start, because of a
	// reconfiguration or key rotation. Load its configuration again, and open it with a transport for the new epoch.
	ErrEpochEnded = replica.ErrEpochEnded
	// ErrStateLoss means that the replica may have lost state on which its votes were based, and can neither rule that
	// out nor rotate its key. It refuses to start, or stops before it signs anything.
	ErrStateLoss = replica.ErrStateLoss
	// ErrNoBarrier means that Barrier cannot reach the client ports of a quorum, which it needs with [WithTransport] or
	// without direct links.
	ErrNoBarrier = replica.ErrNoBarrier
)

// RecordsGone adds details to [ErrRecordsGone]. The error is a *RecordsGone, with these fields:
//
//	From   uint64 // the requested ordinal
//	Oldest uint64 // the oldest available ordinal
type RecordsGone = delivery.RecordsGone

// Overloaded adds details to [ErrOverloaded]. The error is an *Overloaded, with these fields:
//
//	Setting string // the limit in node.toml, such as queues.deliver_bytes
//	Fixed   bool   // the limit was fixed at the first start, so raising it does not help
//	What    string // a description of the full queue
type Overloaded = node.Overloaded

// OutcomeUnknownError adds to [ErrOutcomeUnknown] the number that [Replica.Resume] needs.
type OutcomeUnknownError struct {
	Seq   uint64 // the update's number
	Cause error  // such as context.DeadlineExceeded or ErrClosed
}

// Error implements error.
func (e *OutcomeUnknownError) Error() string { return (*ownclient.OutcomeUnknown)(e).Error() }

// Unwrap returns ErrOutcomeUnknown and the cause.
func (e *OutcomeUnknownError) Unwrap() []error { return []error{ErrOutcomeUnknown, e.Cause} }

// As lets errors.As find the error as the OutcomeUnknownError of package api or client.
func (e *OutcomeUnknownError) As(target any) bool { return errkind.As(e, target) }
