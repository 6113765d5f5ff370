// Package replica runs a replica from epoch to epoch. It does what package membership decides: it opens the node of
// each epoch, answers operators and other replicas, and keeps in the replica's folder what the next start has to know.
package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/apply/history"
	"github.com/primebft/prime/internal/apply/reply"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/rpc/control"
	"github.com/primebft/prime/internal/rpc/gateway"
	"github.com/primebft/prime/internal/server/events"
	"github.com/primebft/prime/internal/server/node"
	"github.com/primebft/prime/internal/server/ownclient"
	"github.com/primebft/prime/internal/sys/lastrun"
)

// Replica is a running replica. Its methods may be called by many goroutines at once.
type Replica struct {
	app     app.Application
	opening *opening
	changes *reconfig.Chain // of its cluster, that it knows
	own     *ownclient.Client
	events  *events.Feed
	control *control.Server         // nil if it serves no socket in its folder
	called  chan *reconfig.Document // a change by which survivors begin the next epoch

	renewals renewals
	roll     *reconfig.Roll // which replicas have lost the epoch; nil: the cluster cannot be reset

	mu      sync.Mutex // held while an epoch ends and the next one begins
	closing bool
	epoch   atomic.Pointer[epochRuntime]
	failed  atomic.Pointer[error] // why it ended between two epochs
	ended   chan struct{}         // closed when everything has ended
	former  sync.WaitGroup        // what ends earlier epochs
}

// Open is prime.Open.
func Open(cfg config.Config, a app.Application, options Options) (*Replica, error) {
	o := newOpening(options)
	if err := cfg.Validate(); err != nil {
		return nil, errors.Join(err, o.close())
	}
	if err := cmp.Or(node.CheckBuild(cfg), o.checkProgram(cfg)); err != nil {
		return nil, errors.Join(err, o.close())
	}
	cfg = o.safeSettings(cfg)
	// Whose the folder is comes before anything else: another process that runs this replica has its addresses, too.
	err := o.openDir(cfg)
	if err != nil {
		return nil, errors.Join(err, o.close())
	}
	o.files.Watch(cfg.Dir)
	if o.last, err = lastrun.Begin(cfg.Dir, o.Version); err != nil {
		o.Log.Warn("cannot record this run; prime status will not show why the replica stopped", "error", err)
	}
	r, err := o.open(cfg, a)
	if err != nil {
		_ = o.last.End(err) // the caller has it, too
		return nil, errors.Join(err, o.close())
	}
	return r, nil
}

// open starts a replica whose folder is locked.
func (o *opening) open(cfg config.Config, a app.Application) (*Replica, error) {
	if err := o.checkControl(cfg); err != nil {
		return nil, err
	}
	given := cfg.Cluster.Epoch
	cfg, err := o.dir.Resume(cfg)
	if err != nil {
		return nil, err
	}
	if o.Transport != nil && cfg.Cluster.Epoch != given { // the transport was made for other members, ids or keys
		return nil, o.refuse(errEpochEnded(cfg))
	}
	if err := cfg.CheckStarted(); err != nil {
		return nil, fmt.Errorf("%w: %w", node.ErrStorage, err)
	}
	changes, _ := o.dir.Chain() // Resume has returned its error
	roll, err := openRoll(cfg, o.dir)
	if err != nil {
		return nil, err
	}
	var t *epochRuntime
	for try, again := (attempt{}), true; again; {
		var plan membership.Plan
		if plan, err = o.planStart(cfg, try); err != nil {
			return nil, o.refuse(err)
		}
		if err := o.listen(cfg); err != nil {
			return nil, err
		}
		if t, err = o.begin(cfg, a, plan, changes, roll, nil); err == nil {
			o.finishStart(cfg, plan, try)
		}
		try, again = o.retry(plan, err)
	}
	if err != nil {
		return nil, err
	}
	r := &Replica{app: a, opening: o, changes: changes, ended: make(chan struct{}),
		called: make(chan *reconfig.Document, 1), roll: roll}
	r.renewals.last.Pause = o.Renewals
	r.epoch.Store(t)
	r.events = events.New(func() (events.Sample, bool) { return r.epoch.Load().node.Sample() }, r.ended)
	if err := r.serve(t); err != nil {
		return nil, errors.Join(err, t.end(), t.node.CloseNow())
	}
	go r.run()
	go r.look()
	go r.watchWork()
	return r, nil
}

// refuse closes a transport of the program, as the node does when it refuses to start, and returns err.
func (o *opening) refuse(err error) error {
	if o.Transport == nil {
		return err
	}
	return errors.Join(err, o.Transport.Close())
}

// serve begins to take updates.
func (r *Replica) serve(t *epochRuntime) error {
	scheme, err := t.scheme()
	if err != nil {
		return err
	}
	r.own = ownclient.New(t.node, t.cfg, scheme)
	r.attend(t)
	if err := t.serve(r); err != nil {
		return err
	}
	return r.serveControl()
}

// attend lets a node say what concerns the replica's own updates.
func (r *Replica) attend(t *epochRuntime) {
	t.node.OnGivenUp(r.own.GiveUp)
	t.node.OnFill(r.own.Fill)
}

// Own is the replica as a client of its own.
func (r *Replica) Own() *ownclient.Client { return r.own }

// Events is the source of prime.Replica.Events.
func (r *Replica) Events() *events.Feed { return r.events }

// Records is prime.Replica.Records.
func (r *Replica) Records(ctx context.Context, from uint64) ([]app.Record, error) {
	shared, err := r.epoch.Load().node.Records().Next(ctx, from)
	return history.Clone(shared), err // checkpoints and followers read the originals
}

// DigestAt is prime.Replica.DigestAt.
func (r *Replica) DigestAt(ordinal uint64) ([32]byte, bool) {
	return r.epoch.Load().node.Records().DigestAt(ordinal)
}

// RequestTransfer is prime.Replica.RequestTransfer.
func (r *Replica) RequestTransfer() { r.epoch.Load().node.RequestTransfer() }

// readyPoll is how often Ready looks at the links.
const readyPoll = 10 * time.Millisecond

// Ready is prime.Replica.Ready.
func (r *Replica) Ready(ctx context.Context) error {
	tick := time.NewTicker(readyPoll)
	defer tick.Stop()
	for {
		t := r.epoch.Load()
		if t.node.Connected() >= t.group.Quorum() && !t.node.Restoring() {
			return nil
		}
		select {
		case <-tick.C:
		case <-r.ended:
			return errors.Join(node.ErrClosed, r.Err())
		case <-ctx.Done():
			return fmt.Errorf("%s, connected to %d of %d replicas, itself included: %w", t.node.State(), t.node.Connected(),
				t.group.Quorum(), ctx.Err())
		}
	}
}

// Close is prime.Replica.Close.
func (r *Replica) Close() error {
	t := r.stop()
	ctx, cancel := context.WithTimeout(context.Background(), t.cfg.Node.Timing.Drain)
	defer cancel()
	return errors.Join(t.node.Drain(ctx), t.end(), r.CloseNow())
}

// CloseNow is prime.Replica.CloseNow.
func (r *Replica) CloseNow() error {
	err := r.stop().node.CloseNow()
	<-r.ended
	return err
}

// stop keeps the replica in the epoch in which it is.
func (r *Replica) stop() *epochRuntime {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.closing = true
	return r.epoch.Load()
}

// Done is prime.Replica.Done.
func (r *Replica) Done() <-chan struct{} { return r.ended }

// Err is prime.Replica.Err.
func (r *Replica) Err() error {
	if err := r.failed.Load(); err != nil {
		return *err
	}
	return r.epoch.Load().node.Err()
}

// backend is the node as the clients' port sees it.
type backend struct {
	node      *node.Node
	admission *node.Admission
}

func (b backend) Submit(u wire.Update) error {
	err := b.admission.Submit(u)
	switch {
	case err == nil:
		return nil
	case errors.Is(err, node.ErrOversized):
		return gateway.ErrOversized
	case errors.Is(err, node.ErrFalseDecision):
		return gateway.ErrUnsigned
	case errors.Is(err, node.ErrClosed):
		return gateway.ErrClosed
	}
	return gateway.ErrOverloaded
}

func (b backend) Replies() *reply.Store { return b.node.Replies() }

func (b backend) Numbers(client wire.ClientID, then func(uint64)) { b.node.Numbers(client, then) }
