// Package node runs a replica for one epoch. It drives the host, which makes all decisions, with real time, a transport
// and a disk. Everything that outlives the epoch belongs to package replica, which lends it through Options.
//
// Read phase.go for the state machine, start.go for the start sequence, and loop.go for normal operation. One
// goroutine, the loop, owns the host. The other parts have goroutines of their own:
//
//	transport → sign.Pool → ┌──────┐ ⇄ egress → transport
//	   admission → intake → │ loop │ ⇄ logwriter, jobqueue, checkpoints
//	             requests → └──────┘ → delivery → application → reply.Store
//
// No part waits for the loop to take its result, so the cycles cannot deadlock. Their queues are bounded by
// backpressure: while a part is congested, the loop takes no messages from peers and no updates.
package node

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/apply/reply"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/crypto/sign"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/trace"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/server/checkpoints"
	"github.com/primebft/prime/internal/server/datadir"
	"github.com/primebft/prime/internal/server/egress"
	"github.com/primebft/prime/internal/server/jobqueue"
	"github.com/primebft/prime/internal/server/logwriter"
	"github.com/primebft/prime/internal/server/mailbox"
	"github.com/primebft/prime/internal/server/monitor"
	"github.com/primebft/prime/internal/state/transfer"
	"github.com/primebft/prime/internal/sys/errkind"
	"github.com/primebft/prime/internal/sys/health"
	"github.com/primebft/prime/storage/file"
	"github.com/primebft/prime/threshold"
	"github.com/primebft/prime/transport"
)

// Errors that callers test for. The errors that wrap them give details and remedies.
var (
	// ErrOverloaded means that a queue is full: try again later.
	ErrOverloaded = errkind.Overloaded.New("replica is overloaded")
	// ErrOversized means that an update is larger than the cluster allows.
	ErrOversized = errkind.Oversized.New("update is too large")
	// ErrFalseDecision means that an update has the form of a reconfiguration certificate, but is not a valid one.
	ErrFalseDecision = errors.New("invalid reconfiguration certificate")
	// ErrReplicaUpdates means that the cluster accepts no updates under the keys of replicas.
	ErrReplicaUpdates = errors.New("replicas may not submit")
	// ErrApplication means that this replica's application has failed or is too far behind.
	ErrApplication = errors.New("application cannot answer")
	// ErrExcluded means that the peers order none of this replica's updates: it is proven faulty, or has lost state.
	ErrExcluded = errkind.Mark(errors.New("replica is excluded"), ErrApplication)
	// ErrRemoved is prime.ErrRemoved.
	ErrRemoved = datadir.ErrRemoved
	// ErrClosed means that the replica is stopping or has stopped.
	ErrClosed = delivery.ErrClosed
	// ErrCrashed means that the replica stopped because it detected a bug in itself or in its application.
	ErrCrashed = errors.New("replica has crashed")
	// ErrStorage means that a durable replica cannot use its write-ahead log.
	ErrStorage = datadir.ErrStorage
)

// Options are the inputs of Open besides the configuration.
type Options struct {
	Plan      membership.Plan     // how the replica starts this epoch
	Transport transport.Transport // the node starts and closes it, even if Open fails
	Log       *slog.Logger
	// Newest asks the peers for the checkpoint with which a replica without state can join.
	Newest func(context.Context) (transfer.Target, bool)
	// Asker reaches the peer ports; nil if the replica has no direct links.
	Asker *operator.Asker

	// These outlive the epoch. The node never closes them.
	Dir      *datadir.Dir
	Changes  *reconfig.Chain // nil if the cluster cannot be reconfigured
	Applier  *delivery.Applier
	Replies  *reply.Store
	Storage  *checkpoints.Storage
	Updates  *monitor.UpdateStats
	Troubles *health.List  // may be nil
	Files    *monitor.Disk // may be nil

	// These are set if the previous epoch ran in this process.
	Ended        host.Ended // a durable replica reads this from its directory instead
	SpareSegment string     // see Node.TakeSpareSegment

	Threshold    threshold.Scheme // nil unless the cluster's proofs are threshold signatures
	Disk         file.Disk        // for the write-ahead log; nil is the machine's
	SegmentBytes int64            // of the write-ahead log; 0 is the default
	Tick         time.Duration    // of prime.WithTick; 0: as an app.Ticker requests

	// These are for tests and attacks, and may be zero.
	Check   bool // verify costly invariants
	Wrap    Wrap
	Scheme  sign.Simulated                   // replaces the cluster's signature scheme
	Observe func(clock.Instant, trace.Event) // sees every event of the core, on the loop
	timing  func(*core.Timing)               // may set timers outside their safe ranges
}

// Hooks are the calls from a running node to its owner. Only CheckState may block.
type Hooks struct {
	// CheckState asks the peers whether the replica has lost state. It returns when the replica may sign, or ctx ends.
	// confirmed is false if the peers could not rule out a loss.
	CheckState func(ctx context.Context, m host.Memory) (confirmed bool)
	// AbortUpdates reports that the updates in flight may never get a result at this replica.
	AbortUpdates func(cause error)
	// Submit asks for an update that makes a checkpoint due. Its payload is host.Filler or host.CheckpointRequest.
	Submit func(payload string)
	// EndingChanged reports that Ending or Over has a new result.
	EndingChanged func()
}

// Node is a replica in one epoch. It only connects the parts, none of which refers back to it. Its methods are safe for
// concurrent use.
type Node struct {
	// These are constant after Open.
	self         group.ID
	cfg          config.Config
	mode         config.StorageMode // as configured; cfg of a silent replica is always ephemeral
	plan         membership.Plan
	shared       *host.Shared
	keyring      *sign.Keyring
	endingAtOpen bool // the end of the epoch was decided before this start

	// These are borrowed from the owner.
	log      *slog.Logger
	dir      *datadir.Dir
	changes  *reconfig.Chain
	records  *delivery.Records
	replies  *reply.Store
	updates  *monitor.UpdateStats
	troubles *health.List

	state       *runState
	intake      *intake
	pipeline    *pipeline
	inputs      *inputQueue
	loop        *loop
	net         transport.Transport
	verifier    *sign.Verifier
	pool        *sign.Pool
	egress      *egress.Egress
	jobs        *jobqueue.Queue
	wal         *file.Log         // nil if the replica is ephemeral
	writer      *logwriter.Writer // likewise
	executed    *mailbox.Mailbox[effect.Delivery]
	deliver     *delivery.Applier
	usage       *usageGuard
	checkpoints *checkpoints.Service
	monitor     *monitor.Monitor

	activity atomic.Pointer[activity] // see SetActivity
	done     chan struct{}            // see Wait
	netErr   error                    // of closing the transport; written before done is closed
}

// Start starts the goroutines. The owner must call it once after Open, even if it then stops the node.
func (n *Node) Start(hooks Hooks) {
	n.loop.hooks = hooks
	n.intake.abort.Store(&hooks.AbortUpdates)
	stop := n.Stopping()
	var workers sync.WaitGroup
	workers.Go(n.loop.run)
	workers.Go(n.checkpoints.Run)
	workers.Go(func() { n.Admission().Run(stop) })
	workers.Go(func() { n.egress.Run(stop) })
	workers.Go(func() { n.jobs.Run(stop) })
	workers.Go(func() { n.deliver.Record(n.state.stopped) }) // after the loop's last delivery
	if n.writer != nil {
		workers.Go(func() { n.writer.Run(n.wal.Check, n.state.failStorage) })
	}
	n.deliver.Start() // its goroutine outlasts the epoch
	go func() {
		defer close(n.done)
		<-stop
		n.deliver.Leave()
		n.netErr = n.disconnect() // first, because the workers may hang on the disk
		workers.Wait()
	}()
}

// disconnect closes the transport, after releasing its readers from the parts in which they can block.
func (n *Node) disconnect() error {
	if n.checkpoints != nil {
		n.checkpoints.Stop()
	}
	if n.pool != nil {
		n.pool.Close()
	}
	return n.net.Close()
}

// Stop tells all goroutines to end, and does not wait. The peers may still execute accepted updates.
func (n *Node) Stop() { n.state.raiseIntent(closing) }

// Leave is Stop for a replica that continues in the next epoch. Only the reported state differs.
func (n *Node) Leave() { n.state.raiseIntent(leaving) }

// Stopping is closed by Stop, Leave, a failure, or the end of Open's context.
func (n *Node) Stopping() <-chan struct{} { return n.state.ctx.Done() }

// Wait returns when the node's goroutines have ended, which takes as long as the disk does. It does not wait for the
// application. The owner then calls CloseLog, and closes Checkpoints.
func (n *Node) Wait() error {
	<-n.done
	return n.netErr
}

// Err returns the failure that stopped the node, or nil. It wraps ErrCrashed or ErrStorage.
func (n *Node) Err() error {
	if f := n.state.failure.Load(); f != nil {
		return f.err
	}
	return nil
}

// Replies receives the outcomes of updates.
func (n *Node) Replies() *reply.Store { return n.replies }

// Records returns the part of the ordered stream that is in memory.
func (n *Node) Records() *delivery.Records { return n.records }

// Keyring returns the public keys of the epoch.
func (n *Node) Keyring() *sign.Keyring { return n.keyring }

// Verifier checks updates before they are submitted, and caches the result for their return in a request.
func (n *Node) Verifier() *sign.Verifier { return n.verifier }

// Ballot recognizes the updates that end the epoch.
func (n *Node) Ballot() *reconfig.Ballot { return n.shared.Ballot() }
