package prime

import (
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/server/node"
	"github.com/primebft/prime/internal/server/ownclient"
	"github.com/primebft/prime/internal/server/replica"
	"github.com/primebft/prime/internal/sys/dirlock"
)

// The errors that a program may want to tell apart, with errors.Is. What is returned carries details and the remedy.
var (
	// ErrOverloaded says that a queue is full. The update has not been accepted; try again later. errors.As finds an
	// Overloaded with the setting that limits the queue.
	ErrOverloaded = node.ErrOverloaded
	// ErrOversized says that an update is larger than the cluster allows. It has not been accepted.
	ErrOversized = node.ErrOversized
	// ErrFalseDecision says that an update looks like a decision to change the cluster, without the votes that this
	// takes, or has another payload that is reserved for ending an epoch. It has not been executed: operators change a
	// cluster with prime change.
	ErrFalseDecision = node.ErrFalseDecision
	// ErrReplicaUpdates says that the cluster has replicas_submit = false. The update has not been accepted: submit it
	// with a client's key.
	ErrReplicaUpdates = node.ErrReplicaUpdates
	// ErrApplication says that this replica's application has failed or is too far behind to answer. The update has not been
	// accepted; submit it to another replica.
	ErrApplication = node.ErrApplication
	// ErrExcluded says that the others order nothing that this replica introduces: it is proven faulty, or has forgotten
	// what it signed. The update has not been accepted; submit it to another replica.
	ErrExcluded = node.ErrExcluded
	// ErrClosed says that the replica has been closed, or is closing.
	ErrClosed = node.ErrClosed
	// ErrOutcomeUnknown says that an update was accepted and that its result did not come in time: it may have been executed,
	// or may be executed later, but never twice. What the wait ended with is wrapped too (context.DeadlineExceeded, ErrClosed).
	ErrOutcomeUnknown = ownclient.ErrOutcomeUnknown
	// ErrResultLost says that an update was executed before, and that its result is no longer held here.
	ErrResultLost = ownclient.ErrResultLost
	// ErrSessionExpired says that the replicas no longer remember the client's session, so that they could not tell whether
	// the update is new. It is not executed.
	ErrSessionExpired = ownclient.ErrSessionExpired
	// ErrRecordsGone says that records are no longer held; errors.As finds a RecordsGone with the oldest that is.
	ErrRecordsGone = delivery.ErrRecordsGone
	// ErrFolderUsed says that a replica has run in the folder before and did not remember what it signed, so that it cannot run
	// there again.
	ErrFolderUsed = dirlock.ErrUsed
	// ErrFolderInUse says that another process has the folder.
	ErrFolderInUse = dirlock.ErrInUse
	// ErrCrashed says that the replica found itself to be wrong, or that its application panicked, and stopped. To the others it has crashed.
	ErrCrashed = node.ErrCrashed
	// ErrApplicationDiffers says that a replica does not start, because f+1 others contradicted its application's state
	// twice.
	ErrApplicationDiffers = delivery.ErrDiffers
	// ErrStorage says that a durable replica cannot use its log: it does not start, or stopped, rather than forget what it signs.
	ErrStorage = node.ErrStorage
	// ErrRemoved says that the cluster goes on without this replica: operators have removed it. Its messages are worth
	// nothing any more.
	ErrRemoved = replica.ErrRemoved
	// ErrGivenUp says that the cluster goes on from an earlier state than this replica has. Opened again, with an
	// application that starts anew, the replica takes over the others' state.
	ErrGivenUp = replica.ErrGivenUp
	// ErrEpochEnded says that a replica that was opened with WithTransport has stopped, or does not start,
	// because its cluster was reconfigured or a key was rotated. Open it again with the configuration that is in its
	// directory, and a transport for that.
	ErrEpochEnded = replica.ErrEpochEnded
	// ErrStateLoss says that a replica may have lost state that it had voted with, and can neither rule that out nor get
	// a new key. It does not start, or stops before it signs anything.
	ErrStateLoss = node.ErrStateLoss
	// ErrNoBarrier says that Barrier cannot reach the client ports of a quorum, which it needs with WithTransport or
	// without direct links.
	ErrNoBarrier = replica.ErrNoBarrier
	// ErrReset says that the cluster begins anew, without any state, and that this replica has ended for that
	// reason. Open it again, with an application that has not been given anything: it goes on in the next epoch.
	ErrReset = replica.ErrReset
)

// RecordsGone is ErrRecordsGone with the ordinals.
type RecordsGone = delivery.RecordsGone

// Overloaded is ErrOverloaded with the setting whose limit was reached.
type Overloaded = node.Overloaded

// OutcomeUnknownError is ErrOutcomeUnknown with what it takes to ask again: see Replica.Resume.
type OutcomeUnknownError struct {
	Seq   uint64 // the update's number
	Cause error  // such as context.DeadlineExceeded or ErrClosed
}

// Error implements error.
func (e *OutcomeUnknownError) Error() string { return (*ownclient.OutcomeUnknown)(e).Error() }

// Unwrap makes errors.Is find ErrOutcomeUnknown and the cause.
func (e *OutcomeUnknownError) Unwrap() []error { return []error{ErrOutcomeUnknown, e.Cause} }
