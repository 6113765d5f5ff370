// Package replica runs a replica from epoch to epoch. It owns everything that outlives an epoch, opens a node for each
// one, and carries out the decisions of package membership.
//
// Read this file and start.go for Open, lifecycle.go for the link between the node and the membership machine,
// succession.go for the change from one epoch to the next, and shutdown.go for Close.
package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/apply/history"
	"github.com/primebft/prime/internal/apply/reply"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/rpc/control"
	"github.com/primebft/prime/internal/rpc/gateway"
	"github.com/primebft/prime/internal/rpc/reader"
	"github.com/primebft/prime/internal/server/checkpoints"
	"github.com/primebft/prime/internal/server/events"
	"github.com/primebft/prime/internal/server/memberloop"
	"github.com/primebft/prime/internal/server/monitor"
	"github.com/primebft/prime/internal/server/node"
	"github.com/primebft/prime/internal/server/ownclient"
	"github.com/primebft/prime/internal/sys/figures"
	"github.com/primebft/prime/internal/sys/lastrun"
	"github.com/primebft/prime/internal/sys/quota"
)

// Replica is a running replica. Its methods are safe for concurrent use.
//
// After Open, one goroutine (run) opens and closes the epochs, and finally releases all resources. Other goroutines
// only signal to it, so none of them waits without a limit if it hangs on the disk.
type Replica struct {
	opening *opening        // the options, the data directory and the listeners
	changes *reconfig.Chain // the known reconfigurations
	rosters memberloop.Collector

	// Each node borrows these, so the application, watchers and callers of Submit do not notice an epoch change.
	app     app.Application
	applier *delivery.Applier
	records *delivery.Records
	replies *reply.Store
	updates *monitor.UpdateStats
	storage checkpoints.Storage

	own      *ownclient.Client
	events   *events.Feed
	control  atomic.Pointer[control.Server] // nil if the replica serves no control socket
	renewals renewals
	known    quota.Known
	idle     *gateway.Idle

	reporting  sync.Mutex       // see updateDatabaseWarnings
	migrations *migrationTrials // nil unless the application has an app.Migrator

	lastFailure *lastFailure // of an earlier run; may be nil
	appFailure  error        // of an application beside which the replica has continued; owned by run

	epoch     atomic.Pointer[epochRuntime] // never nil after Open; during a change, the epoch that has ended
	epochLock chan struct{}                // full during an epoch change, and from Close's handover or a stop onwards
	forced    chan *reconfig.Document      // a forced reconfiguration that the replica has accepted
	retiring  sync.WaitGroup               // closes the remains of ended epochs, and saves their rosters

	// The stages of a shutdown, in order.
	failure  atomic.Pointer[error] // see fail
	ctx      context.Context       // ends when the shutdown begins; every node stops with it
	stop     context.CancelFunc
	closeErr error         // written before ended is closed
	ended    chan struct{} // closed when the shutdown has completed or timed out
}

// Open is prime.Open. It returns before the node has replayed its log. A start has these steps:
//
//  1. openDir locks and reads the data directory.
//  2. openFirstEpoch completes an interrupted epoch change, plans the start, and opens the node with its files.
//  3. startEpoch starts the node, which goes through the phases in node/phase.go.
//  4. supervise starts run, and with it the membership machine, which answers the node's check for lost state.
func Open(cfg config.Config, a app.Application, options Options) (*Replica, error) {
	o := newOpening(options)
	if err := cfg.Validate(); err != nil {
		return nil, errors.Join(err, o.close())
	}
	if err := cmp.Or(node.CheckBuild(cfg), o.checkProgram(cfg), o.checkTick(&cfg.Cluster)); err != nil {
		return nil, errors.Join(err, o.close())
	}
	cfg = o.safeSettings(cfg)
	o.noteApplication(cfg, a)
	// The lock precedes the listeners, so that a second process for this replica reports the real conflict.
	err := o.openDir(cfg, a)
	if err != nil {
		return nil, errors.Join(err, o.close())
	}
	o.files.Watch(cfg.Dir)
	if o.last, err = lastrun.Begin(cfg.Dir, o.Version); err != nil {
		o.Log.Warn("cannot record this run; prime status will not show why the replica stopped", "error", err)
	}
	r := &Replica{
		opening: o, app: a, replies: reply.New(cfg.Node.Queues.ReplyBytes),
		updates:   monitor.NewUpdates(),
		epochLock: make(chan struct{}, 1), forced: make(chan *reconfig.Document, 1),
		ended: make(chan struct{}), migrations: newMigrationTrials(a),
	}
	r.ctx, r.stop = context.WithCancel(context.Background())
	r.idle = gateway.NewIdle(r.ctx, cfg.Node.Network.ClientConns+reader.MaxConns)
	r.renewals.last.Pause = o.Renewals
	r.inheritFailure()
	t, err := r.openFirstEpoch(cfg)
	if err != nil {
		o.reclaimAfter(err, cfg.Dir)
		_ = o.last.End(err) // the caller reports err
		return nil, errors.Join(err, o.close())
	}
	if err := o.dir.RecordApplication(a); err != nil {
		o.Log.Warn("cannot record the kind of application; the next start retries", "error", err)
	}
	r.epoch.Store(t)
	r.own = ownclient.New(t.node, t.cfg, t.scheme)
	r.events = events.New(func() (events.Sample, bool) { return r.epoch.Load().node.Sample(r.assess) }, r.ended)
	if err = r.startEpoch(t); err == nil {
		err = r.serveControl()
	}
	if err != nil {
		r.fail(err)
	}
	t.workers.Go(func() { r.removeOldLogs(t) })
	r.retiring.Go(r.keepRosters)
	r.retiring.Go(r.watchRecovery)
	r.retiring.Go(func() { r.migrations.run(r.ctx, o.Log) })
	go r.supervise()
	if err != nil {
		return nil, errors.Join(err, r.CloseNow())
	}
	go r.watchHost()
	go r.watchWork()
	return r, nil
}

// openFirstEpoch opens the newest epoch that the data directory knows, which may be later than that of cfg.
func (r *Replica) openFirstEpoch(cfg config.Config) (*epochRuntime, error) {
	o, given := r.opening, cfg.Cluster.Epoch
	if err := o.checkControl(cfg); err != nil {
		return nil, err
	}
	cfg, err := o.dir.Resume(cfg)
	if err != nil {
		return nil, err
	}
	// With a damaged file, the replica could follow no reconfiguration that it has missed, and would wait forever.
	if _, err := reconfig.ReadOperators(cfg.Dir); len(config.Problems(err)) > 0 {
		return nil, fmt.Errorf("%w; or get the file from an operator", err)
	}
	if o.Transport != nil && cfg.Cluster.Epoch != given { // the transport was made for other members, ids or keys
		return nil, o.refuse(errEpochEnded(cfg))
	}
	if err := cfg.CheckStarted(); err != nil {
		return nil, fmt.Errorf("%w: %w", node.ErrStorage, err)
	}
	r.changes, _ = o.dir.Chain() // Resume has returned its error
	r.rosters.Ledger = o.dir.Rosters()
	q := &cfg.Node.Queues
	// If the write-ahead log turns out to be damaged or missing, the start is planned again with that knowledge.
	for try, again := (attempt{}), false; ; {
		plan, err := o.planStart(cfg, try)
		if err != nil {
			return nil, o.refuse(err)
		}
		if err := o.listen(cfg); err != nil {
			return nil, err
		}
		r.records = delivery.NewRecords(cfg.Node.ID, cfg.Cluster.Epoch, q.WatchBytes, q.DeliverBytes)
		r.applier = delivery.NewApplier(r.app, r.records) // a used one would skip the checks of the stored state
		t, err := r.openEpoch(cfg, plan, nil)
		if err == nil {
			o.finishStart(cfg, plan, try)
		} else {
			r.storage.Close()
		}
		if try, again = o.retry(plan, err); !again {
			return t, err
		}
	}
}

// refuse closes a transport of the program, as a failed node.Open does, and returns err.
func (o *opening) refuse(err error) error {
	if o.Transport == nil {
		return err
	}
	return errors.Join(err, o.Transport.Close())
}

// Own returns the client that submits the updates of the embedding program.
func (r *Replica) Own() *ownclient.Client { return r.own }

// Events is the source of prime.Replica.Events.
func (r *Replica) Events() *events.Feed { return r.events }

// Records is prime.Replica.Records.
func (r *Replica) Records(ctx context.Context, from uint64) ([]app.Record, error) {
	shared, err := r.records.Next(ctx, from)
	return history.Clone(shared), err // checkpoints and followers read the originals
}

// DigestAt is prime.Replica.DigestAt.
func (r *Replica) DigestAt(ordinal uint64) ([32]byte, bool) { return r.records.DigestAt(ordinal) }

// RequestTransfer is prime.Replica.RequestTransfer.
func (r *Replica) RequestTransfer() { r.epoch.Load().node.RequestTransfer() }

// readyPoll is how often Ready tests its condition.
const readyPoll = 10 * time.Millisecond

// Ready is prime.Replica.Ready.
func (r *Replica) Ready(ctx context.Context) error {
	tick := time.Tick(readyPoll)
	for {
		t := r.epoch.Load()
		if t.node.HasQuorum() && !r.opening.results.undecided() {
			return nil
		}
		select {
		case <-tick:
		case <-r.ended:
			return errors.Join(node.ErrClosed, r.Err())
		case <-ctx.Done():
			s := t.node.Status()
			text := fmt.Sprintf("%s, connected to %d of %d replicas, itself included", s.State, s.Connected, s.Ages.Quorum)
			if len(s.NonVotingPeers) > 0 {
				text += "; not voting: " + strings.Join(figures.Replicas(s.NonVotingPeers), " ")
			}
			return fmt.Errorf("%s: %w", text, ctx.Err())
		}
	}
}
