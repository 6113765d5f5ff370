// Package node runs one replica: it owns the host, which is the protocol core with everything that is decided around
// it, on one goroutine, and does what that does not do itself: receive and verify (package sign), sign and send, keep
// time, write the log and checkpoints, call the application and make results known.
//
// The goroutines and what connects them; every arrow is bounded in bytes or by what the core itself bounds:
//
//	peers → transport → sign.Pool → loop (the host) → egress → transport → peers
//	  jobs, journal ⇄ loop; own copies ↗ ↑ submits    ↘ delivery → the application → reply.Store
//	                                                            ↘ watchers
//
// No goroutine of the circle loop → egress → loop ever waits for another: who is behind is asked how far
// (outlet.congested), and then the loop takes no new messages and updates, but goes on with its own copies and with
// time.
package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"runtime/debug"
	"sync"
	"sync/atomic"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/apply/reply"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/crypto/sign"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/engine/jobs"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/trace"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/server/checkpoints"
	"github.com/primebft/prime/internal/server/datadir"
	"github.com/primebft/prime/internal/server/monitor"
	"github.com/primebft/prime/internal/state/snapshot"
	"github.com/primebft/prime/internal/state/transfer"
	"github.com/primebft/prime/internal/sys/errkind"
	"github.com/primebft/prime/internal/sys/health"
	"github.com/primebft/prime/storage/file"
	"github.com/primebft/prime/threshold"
	"github.com/primebft/prime/transport"
)

// Errors that callers tell apart; texts carry details and remedies.
var (
	// ErrOverloaded says that a queue is full: try again later.
	ErrOverloaded = errkind.Overloaded.New("replica is overloaded")
	// ErrOversized says that an update is larger than the cluster allows.
	ErrOversized = errkind.Oversized.New("update is too large")
	// ErrFalseDecision says that an update looks like a decision to change the cluster, and is none.
	ErrFalseDecision = errors.New("invalid reconfiguration certificate")
	// ErrApplication says that this replica's application has failed or is too far behind, so that it cannot answer.
	ErrApplication = errors.New("application cannot answer")
	// ErrClosed says that the replica has been closed, is closing, or has crashed.
	ErrClosed = delivery.ErrClosed
	// ErrCrashed says that the replica found itself, or its application, to be wrong and stopped.
	ErrCrashed = errors.New("replica has crashed")
)

// Options are what a node is given besides its configuration.
type Options struct {
	Transport    transport.Transport                    // connects it with its peers; the node starts and closes it
	Log          *slog.Logger                           // nil: nothing is logged
	Wrap         Wrap                                   // wraps the core, as attacks and tests do, once it is what it was before; nil: as it is
	Threshold    threshold.Scheme                       // of a cluster whose proofs are threshold signatures; nil in others
	Observe      func(now clock.Instant, e trace.Event) // sees every event of the core on its goroutine; must be quick; may be nil
	Check        bool                                   // verify costly invariants
	Dir          *datadir.Dir                           // locked by the caller, which closes it
	Plan         membership.Plan                        // how the replica starts
	Disk         file.Disk                              // where a durable replica keeps its log; nil is the machine's
	SegmentBytes int64                                  // of the log; 0 is the default
	Changes      *reconfig.Chain                        // of the cluster, that this replica knows; nil: it does not change
	// Newest asks the other replicas for the newest checkpoint that they have, if this one has no state to begin with.
	Newest func(context.Context) (transfer.Target, bool)
	Heir   *Heir // what goes on from the epoch before, in this process; nil: nothing
	Vouch  Vouch // performs the check that Plan requires
	// Troubles is where the node says what the machine around it lacks; nil: nowhere.
	Troubles *health.List
	Files    *monitor.Disk // tracks unfinished disk work; may be nil

	timing func(*core.Timing) // lets a test set timers outside their safe ranges; may be nil
}

// Node is a running replica.
type Node struct {
	self   group.ID
	epoch  uint32
	shared *host.Shared
	cfg    config.Config
	log    *slog.Logger
	// troubles is what the replica lacks of the machine around it; nil: nobody asks.
	troubles *health.List

	dir         *datadir.Dir
	plan        membership.Plan
	journal     *journal // nil: the replica is ephemeral
	former      *journal // of the epoch before, which has ended in this process; nil: there was none
	net         transport.Transport
	keyring     *sign.Keyring
	verifier    *sign.Verifier
	pool        *sign.Pool
	loop        *loop
	outlet      *outlet
	egress      *egress
	jobs        *jobQueue
	executed    *mailbox[effect.Delivery]
	records     *delivery.Records
	deliver     *delivery.Deliverer
	checkpoints *checkpoints.Service
	replies     *reply.Store
	trust       *delivery.Trust // nil: the replica is ephemeral
	usage       *usageGuard

	memory   *snapshot.Memory // has the checkpoints of an ephemeral replica
	changes  *reconfig.Chain
	first    uint32     // epoch of the cluster
	last     host.Ended // of this epoch or the one before, as it was known at the start
	ending   atomic.Pointer[host.Ending]
	over     chan struct{} // closed when the replica may leave the epoch
	leaving  atomic.Bool   // … and does: something goes on in the next one
	removed  atomic.Bool   // it is not a member of the next epoch
	onFill   atomic.Pointer[func()]
	onEnding atomic.Pointer[func()] // is told when more is known of how the epoch ends; nil: nobody is

	formerStores stores // of ended epochs; see closeFormerStores

	submitLimit int // bytes of own clients' updates that may wait

	mode config.StorageMode   // as it is configured: a silent replica keeps no log in either
	life atomic.Pointer[life] // what it does about its epoch; nil: nobody has said

	submitted, overloaded atomic.Uint64
	monitor               *monitor.Monitor
	updates               *monitor.UpdateStats
	questions             questions
	unanswered            unanswered
	idle                  idle

	stop     chan struct{} // closed when everything has to end
	loopDone chan struct{}
	final    standing // what the core said last; written before loopDone is closed
	workers  sync.WaitGroup

	closing   atomic.Bool
	closeOnce sync.Once
	closeErr  error
	crash     atomic.Pointer[string]
	onGivenUp atomic.Pointer[func(why error)]
	unusable  atomic.Pointer[error]  // the error of the log or application that made it crash
	excluded  atomic.Pointer[string] // why the others exclude this replica; nil: they do not, as far as it knows
	done      chan struct{}          // closed when everything has ended
}

// Open starts a replica. It begins to listen, and marks the folder as started before
// anything is signed: a start that fails before that leaves the folder as it was, and closes the transport. Faults of
// cfg are config's errors.
func Open(cfg config.Config, a app.Application, o Options) (*Node, error) {
	if o.Transport == nil {
		return nil, errors.New("the transport is nil")
	}
	if o.Log == nil {
		o.Log = slog.New(slog.DiscardHandler)
	}
	n, err := assemble(cfg, a, o)
	if err != nil {
		return nil, errors.Join(err, o.Transport.Close())
	}
	if err := n.begin(); err != nil {
		return nil, errors.Join(err, n.abandon())
	}
	o.Heir.passTo(n)
	return n, nil
}

// assemble makes all parts. Only the verifying workers run already.
func assemble(cfg config.Config, a app.Application, o Options) (*Node, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	if a == nil {
		return nil, errors.New("the application is nil: pass an app.Application, for example an app.Func")
	}
	q := cfg.Node.Queues
	mode := cfg.Node.Storage.Mode
	if o.Plan.Role == membership.Silent {
		cfg = mute(cfg)
	}
	shared, err := host.NewShared(cfg.Cluster)
	if err != nil {
		return nil, err
	}
	g, real := shared.Group(), clock.NewReal()
	local := localOf(cfg, real.Wall(), o.Check)
	if o.timing != nil {
		o.timing(&local.Timing)
	}
	n := &Node{
		shared: shared, submitLimit: local.PendingBytes,
		dir: o.Dir, plan: o.Plan,
		mode: mode, self: group.ID(cfg.Node.ID), epoch: cfg.Cluster.Epoch, cfg: cfg, log: o.Log,
		net: o.Transport, troubles: o.Troubles,
		executed: newMailbox[effect.Delivery](), changes: o.Changes,
		stop: make(chan struct{}), loopDone: make(chan struct{}), done: make(chan struct{}), over: make(chan struct{}),
	}
	n.first = reconfig.FirstEpoch(cfg, o.Changes)
	n.inherit(o.Heir, q)
	n.monitor = monitor.New(monitor.Options{Config: cfg, Shared: shared, Log: o.Log, Warnings: o.Troubles,
		Updates: n.updates, Disk: o.Files, Observe: o.Observe})
	keys, err := openKeys(cfg, shared, o.Threshold)
	if err != nil {
		return nil, err
	}
	signer, err := keys.signer(cfg)
	if err != nil {
		return nil, err
	}
	n.keyring, n.verifier = keys.ring, shared.Verifier(keys.ring, keys.scheme, cfg.Node.Crypto.Cache)
	worker, err := jobs.New(n.self, g, shared.Wire(), n.verifier.Verify)
	if err != nil {
		return nil, err
	}
	n.jobs = newJobs(worker.Do)
	if err := n.assembleRest(a, local, real, signer, o); err != nil {
		if n.checkpoints != nil {
			n.checkpoints.Close()
		}
		return nil, err
	}
	if o.Wrap != nil {
		own, err := keys.signer(cfg) // a signer is used by one goroutine only
		if err != nil {
			return nil, errors.Join(err, n.journal.close())
		}
		seat := n.seat(local, own)
		n.loop.wrap = func(m core.Machine) core.Machine { return o.Wrap(seat, m) }
	}
	n.pool = sign.NewPool(n.verifier, shared.Wire(), g.N(), cfg.Node.Crypto.Workers, q.IngressBytes)
	n.loop.inbox = n.pool
	return n, nil
}

// assembleRest makes what needs the folder, which is locked.
func (n *Node) assembleRest(a app.Application, l host.Local, real *clock.Real, signer *sign.Signer, o Options) error {
	var err error
	if n.durable() {
		if n.trust, err = n.dir.OpenTrust(); err != nil {
			return err
		}
	}
	if n.durable() && !n.Silent() { // a damaged log may not reach the recorded end
		if n.last, err = n.dir.Ending(); err != nil {
			return err
		}
	}
	if err := n.openCheckpoints(o); err != nil {
		return err
	}
	if err := n.openApplication(a, n.checkpoints.Store()); err != nil {
		return err
	}
	if n.changes != nil {
		l.Changes = n.changes
	}
	l.Began = n.beganAfter()
	if ending := n.last.Ending; n.last.Epoch == n.epoch {
		l.Ending = ending
		n.ending.Store(&ending)
	}
	var past *past
	if n.durable() {
		l.Log = n.checkpoints.LogOptions()
		if past, err = n.openLog(l, signer, o); err != nil {
			return err
		}
	}
	replica, err := n.shared.NewHost(l)
	if err != nil {
		return errors.Join(err, n.journal.close())
	}
	n.assembleLoop(replica, real, signer, o)
	n.remember(past, o)
	from := uint64(0)
	if past != nil {
		from, past.whole = past.Start.Ordinal, n.checkpoints.History() != nil
	}
	deliver := delivery.Options{
		Self: n.self, Epoch: n.first, Running: n.epoch, Version: n.cfg.Cluster.ApplicationVersion,
		Records: n.records, Replies: n.replies, Checkpoints: n.checkpoints, Log: o.Log,
		Take: func(spare []effect.Delivery) []effect.Delivery {
			all, _ := n.executed.take(spare)
			return all
		}, Ready: n.executed.ready, Progress: n.loop.nudge, Missed: n.missed,
		Request: n.RequestTransfer, Asks: n.asks, Replaying: n.loop.restoring.Load, Broke: n.broke, Crash: n.defective,
		Wrong: n.trust.Wrong(from), History: n.checkpoints.History(),
		Later: from > 0 || n.epoch > n.first && n.plan.Role != membership.Silent,
		Rules: n.cfg.Cluster.Rules, Admits: n.usage.admits, Uses: n.usage.uses,
		Cluster: n.cfg.Cluster.ID, LostState: n.plan.Blank || !n.durable(),
		Group: n.keyring.Group(), Connected: n.Connected,
		Failed: func(err error) { n.giveUp(fmt.Errorf("%w: %w", ErrApplication, err)) },
	}
	return n.openDelivery(a, deliver, o.Heir)
}

// openDelivery creates the deliverer. If that cannot open the application's database, it closes the log.
func (n *Node) openDelivery(a app.Application, o delivery.Options, heir *Heir) error {
	if heir != nil {
		n.deliver = delivery.New(heir.deliver.Adapter(), o)
	} else {
		n.deliver = delivery.New(delivery.NewAdapter(a), o)
	}
	if err := n.deliver.Err(); err != nil {
		return errors.Join(err, n.journal.close())
	}
	return nil
}

// assembleLoop makes the loop and what it sends to.
func (n *Node) assembleLoop(replica *host.Host, real *clock.Real, signer *sign.Signer, o Options) {
	n.loop = &loop{
		host: replica, clock: real, self: n.self,
		back: newMailbox[ownCopy](), done: n.jobs.back, submits: newMailbox[wire.Update](),
		events: newMailbox[func(clock.Instant)](),
		poke:   make(chan struct{}, 1), ask: make(chan chan<- standing), drain: make(chan chan<- struct{}),
		aside: make(chan func()), answered: n.records.Answered, journal: n.journal, broke: n.broke,
		certified: n.verifier.Certified,
	}
	n.loop.watchers = []func(clock.Instant){n.calendar, n.passed, n.answer, n.tellConvicted, n.remembers,
		n.lookForAnswers, n.fillAgain, n.tickMonitor}
	n.loop.startedAt.Store(math.MaxUint64)
	n.loop.woken = n.calendar
	n.loop.certain = n.begun
	n.loop.begin, n.loop.ends, n.loop.seek = n.goOn, n.ends, func() { n.workers.Go(n.checkpoints.Seek) }
	n.egress = &egress{
		self: n.self, header: n.keyring.Header(n.self), complete: signer.Complete, sign: n.signing(signer), net: n.net,
		back: n.loop.back, urgent: newMailbox[effect.Send](), rest: newMailbox[effect.Send](), repair: newMailbox[effect.Send](),
		eased: n.loop.nudge,
	}
	n.outlet = &outlet{
		net: n.net, egress: n.egress, jobs: n.jobs, executed: n.executed, limit: n.cfg.Node.Queues.DeliverBytes,
		replies: n.replies, checkpoints: n.checkpoints, host: replica,
		backlog: n.records.Waiting, diverged: n.diverged,
		log: o.Log, monitor: n.monitor, excluded: n.exclude,
	}
	n.loop.outlet = n.outlet
}

// signing is what the egress signs with. The verifier learns what we have signed, so that it costs nothing when peers
// embed it or pass it on: every one that is signed alone, and one message for the rest of the batch.
func (n *Node) signing(signer *sign.Signer) func([]*wire.Envelope) {
	return func(batch []*wire.Envelope) {
		signer.Sign(batch)
		known := false
		for _, env := range batch {
			if env.Kind.Alone() {
				n.verifier.Remember(env)
			} else if !known {
				n.verifier.Remember(env)
				known = true
			}
		}
	}
}

// begin listens, marks the folder, and lets the goroutines run.
func (n *Node) begin() error {
	err := n.net.Start(func(from int, class transport.Class, bytes []byte) {
		if class == transport.Bulk { // nothing of it is signed, and it concerns only the transfer of state
			n.checkpoints.Deliver(group.ID(from), bytes)
			return
		}
		// Who goes through its log is as good as not there yet. What came meanwhile would be old when it is, and stand
		// before what helps.
		if !n.loop.restoring.Load() {
			n.pool.Offer(group.ID(from), class, bytes)
		}
	})
	if err != nil {
		return err
	}
	if err := n.mark(); err != nil {
		return err
	}
	stats, _ := n.checkpoints.Stats()
	if err := n.trust.Begin(stats.Last); err != nil {
		return err
	}
	n.workers.Go(n.dropFormer)
	n.workers.Go(n.closeFormerStores)
	if n.journal != nil {
		n.workers.Go(func() {
			n.journal.run(n.broke)
			if n.leaving.Load() {
				return // the next epoch's node closes it
			}
			if err := n.journal.close(); err != nil {
				n.log.Error("cannot close the write-ahead log", "error", err)
			}
		})
	}
	n.workers.Go(func() {
		n.deliver.Record(n.loopDone)
		if !n.leaving.Load() {
			n.records.Close()
		}
	})
	n.workers.Go(func() { n.egress.run(n.stop) })
	n.workers.Go(func() { n.jobs.run(n.stop) })
	n.workers.Go(n.checkpoints.Run)
	go n.deliver.Deliver(n.stop)
	go n.runLoop()
	return nil
}

// abandon undoes a start that failed before anything was signed.
func (n *Node) abandon() error {
	n.pool.Close()
	n.checkpoints.Close()
	return errors.Join(n.net.Close(), n.journal.close())
}

// runLoop runs the core. What it finds wrong with itself ends this replica and nobody else's: to its peers it has
// crashed.
func (n *Node) runLoop() {
	defer func() {
		if p := recover(); p != nil {
			n.crashed(p, debug.Stack())
		} else {
			n.final = n.loop.status()
		}
		close(n.loopDone)
	}()
	n.loop.run(n.stop)
}

// Replies is where the outcomes of updates are made known.
func (n *Node) Replies() *reply.Store { return n.replies }

// Records is the ordered stream as far as it is held.
func (n *Node) Records() *delivery.Records { return n.records }

// Keyring knows the cluster's keys.
func (n *Node) Keyring() *sign.Keyring { return n.keyring }

// Verifier checks updates before they are submitted, and remembers the answer for when they come back in a request.
func (n *Node) Verifier() *sign.Verifier { return n.verifier }
