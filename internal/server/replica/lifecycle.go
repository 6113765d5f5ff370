package replica

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/crypto/identity"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/server/memberloop"
	"github.com/primebft/prime/internal/state/transfer"
	"github.com/primebft/prime/internal/sys/address"
	"github.com/primebft/prime/internal/sys/chans"
	"github.com/primebft/prime/internal/sys/health"
)

// lifecycle connects the membership machine of one epoch with the node. The node leaves a question in it and wakes the
// machine; describeSelf shows the question to the machine, and applyDecision returns the answer.
type lifecycle struct {
	*memberloop.Driver
	stored chan struct{} // has a token when the machine has stored a change
	signed chan struct{} // has a token when signCompleted has signed rosters

	memory  atomic.Pointer[host.Memory] // the question of checkState; nil if none is open
	verdict chan bool                   // its answer
	// earlierRun is a peer which shows that a waiting blank replica has run before; 0 if there is none.
	earlierRun atomic.Int32

	needsState atomic.Bool                     // the question of findCheckpoint
	checkpoint atomic.Pointer[transfer.Target] // its latest answer
	found      chan struct{}                   // closed at the first answer

	stateLost    atomic.Bool // the replica must not sign again with its current key
	rotating     atomic.Bool // proposeRotation is running
	cannotRotate string      // why a replica that has lost state stays silent; owned by applyDecision
	unwitnessed  sync.Once   // for warnUnwitnessed
	outdated     sync.Once   // for warnOutdated
	blank        sync.Once   // for noteBlank
	handingOver  bool        // handOverRoster has started; owned by applyDecision
}

func (r *Replica) newLifecycle(cfg config.Config, plan membership.Plan) (l *lifecycle, err error) {
	o := r.opening
	l = &lifecycle{stored: make(chan struct{}, 1), verdict: make(chan bool, 1), found: make(chan struct{}),
		signed: make(chan struct{}, 1)}
	l.stateLost.Store(plan.Role != membership.Signs)
	m := membership.Config{Cluster: cfg.Cluster, Former: o.dir.Former(cfg), Self: cfg.Node.ID,
		Key: cfg.Key.Public().(ed25519.PublicKey), Whole: !delivery.Outlives(r.app, cfg.Cluster.ApplicationVersion),
		Changes: notifyingChain{r.changes, l.stored, &r.epoch}, Rejoins: o.setup(cfg).Rejoins(),
		IsMember: func(c *config.Cluster) bool {
			next := cfg
			next.Cluster = *c
			return o.dir.Keys().FindSelf(&next)
		},
		Operators: func() (reconfig.Operators, error) { return readOperators(cfg) }}
	if err := o.configureResets(&m, cfg); err != nil {
		return nil, err
	}
	l.Driver, err = memberloop.NewDriver(o.began, o.newRequests(cfg), m)
	return l, err
}

// notifyingChain signals each change that it stores.
type notifyingChain struct {
	*reconfig.Chain
	stored chan<- struct{}
	epoch  *atomic.Pointer[epochRuntime] // the machine runs only while its epoch is the current one
}

// Begin implements membership.Changes. A restart after a later change is stored could not save what that rolls back.
func (c notifyingChain) Begin(d *reconfig.Document) error {
	t := c.epoch.Load()
	if d.Change.Epoch <= t.cfg.Cluster.Epoch {
		return c.Chain.Begin(d)
	}
	return t.storeChange(c.Chain, d)
}

// Keep implements membership.Changes. The machine fetches the change again after an error.
func (c notifyingChain) Keep(d *reconfig.Document) error {
	err := c.Chain.Keep(d)
	if err == nil {
		chans.Wake(c.stored)
	}
	return err
}

func (o *opening) newRequests(cfg config.Config) *memberloop.Requests {
	return &memberloop.Requests{Own: cfg.Key, Asker: o.asker(cfg)}
}

// asker returns how the replica sends requests to the peer ports; nil if it has no direct links.
func (o *opening) asker(cfg config.Config) *operator.Asker {
	if !o.hasPeerPort(cfg) {
		return nil
	}
	self, _ := cfg.Cluster.Replica(cfg.Node.ID)
	host, _, _ := address.Split(self.PeerAddress) // it was checked when it was read
	who := &operator.Asker{Links: self.PeerAddress,
		From: address.Source{Host: host, Patience: membership.AnswerTime / 4}}
	at, _ := cfg.Listen()
	if listens, err := netip.ParseAddrPort(at); err == nil {
		who.From.Listens = listens.Addr()
	}
	return who
}

// checkState implements node.Hooks.CheckState.
func (l *lifecycle) checkState(ctx context.Context, m host.Memory) (confirmed bool) {
	l.memory.Store(&m)
	l.Wake()
	select {
	case confirmed = <-l.verdict:
	case <-ctx.Done():
	}
	return confirmed
}

// findCheckpoint implements node.Options.Newest. The node repeats the call for as long as it needs a state.
func (l *lifecycle) findCheckpoint(ctx context.Context) (transfer.Target, bool) {
	l.needsState.Store(true)
	l.Wake()
	select {
	case <-l.found:
		return *l.checkpoint.Load(), true
	case <-ctx.Done():
	case <-time.After(membership.AnswerTime):
	}
	return transfer.Target{}, false
}

// describeSelf returns the input of a step of the membership machine.
func (t *epochRuntime) describeSelf() membership.Self {
	l, over := t.lifecycle, t.node.Over() // first, because the node publishes Ending before it
	stats, _ := t.node.Checkpoints().Stats()
	self := membership.Self{
		Connected: t.node.Connected(), Ending: t.node.Ending(), Over: over, Stable: stats.Stable,
		Newest: t.node.Checkpoints().Newest().Ordinal, HasLast: t.node.HasLast(), Memory: l.memory.Load(),
		Forgetful: l.stateLost.Load(), Stateless: l.needsState.Load() && t.node.Restoring(),
		Progress: t.node.Progress(), Linked: t.node.Linked(),
	}
	if over {
		self.Grace = t.node.LeaveGrace()
	}
	return self
}

// applyDecision carries out the output of a step, on the machine's goroutine. An error stops the replica.
func (r *Replica) applyDecision(ctx context.Context, t *epochRuntime, out *membership.Output) error {
	l, o := t.lifecycle, r.opening
	switch {
	case out.Removed != "" && out.Follow == nil:
		t.node.Remove(out.Removed)
		t.node.SetActivity(membership.Leaving, out.Removed)
	case l.cannotRotate != "":
		t.node.SetActivity(membership.Rekeying, l.cannotRotate)
	default:
		t.node.SetActivity(out.State, out.Why)
	}
	if removal := out.RemovedBy; removal != nil && out.Follow == nil && !l.handingOver {
		l.handingOver = true
		t.workers.Go(func() { r.handOverRoster(ctx, t, removal) })
	}
	if out.Outdated {
		l.outdated.Do(func() { r.warnOutdated(t) })
	}
	if out.Unwitnessed {
		l.unwitnessed.Do(func() { r.warnUnwitnessed(t) })
	}
	switch memory := l.memory.Load(); {
	case out.Follow != nil: // runEpoch returns it
		if out.State != membership.Leaving {
			o.Log.Info("the cluster was reconfigured without this replica; catching up with the new epoch",
				"epoch", out.Follow.Change.Epoch)
		}
	case out.Reset, resets(t.cfg) && out.Memory == host.Forgotten:
		if len(r.changes.After(t.cfg.Cluster.Epoch)) > 0 {
			return t.errReset()
		}
		// The next start is in this epoch again. The marker makes it resign.
		return cmp.Or(o.dir.Mark(t.cfg, t.node.Keyring().Header(group.ID(t.cfg.Node.ID)).Incarnation), t.errReset())
	case memory != nil && (out.Memory == host.Complete || out.Memory == host.Assumed):
		if memory.Intact && out.Memory == host.Assumed {
			o.Log.Info("too few peers answered to rule out a rollback of the data directory; starting without that check")
		}
		l.memory.Store(nil)
		l.verdict <- out.Memory == host.Complete
	case memory != nil && out.Memory == host.Forgotten:
		l.memory.Store(nil) // without a verdict, the node never signs
		defer l.Wake()
		return r.handleStateLoss(t, memory, out.By)
	case memory != nil && memory.Blank:
		r.noteBlank(t, out.By)
	case out.Fetch.Ordinal > 0:
		if l.checkpoint.Swap(&transfer.Target{Ordinal: out.Fetch.Ordinal, Digest: out.Fetch.Digest}) == nil {
			close(l.found)
		}
	case out.Announce != nil && !l.rotating.Swap(true):
		operators := *out.Announce // the next step overwrites out
		t.workers.Go(func() { r.proposeRotation(ctx, t, operators) })
	}
	return nil
}

// blankDirectory describes the directory of a replica with host.Memory.Blank.
const blankDirectory = "its data directory has no write-ahead log and is not marked as new"

// noteBlank records that a blank replica waits. witness shows that it has run before, unless it is 0.
func (r *Replica) noteBlank(t *epochRuntime, witness group.ID) {
	t.lifecycle.earlierRun.Store(int32(witness))
	t.lifecycle.blank.Do(func() {
		r.opening.Log.Warn("this replica does not sign with its current key", "why", blankDirectory,
			"directory", t.cfg.Dir, "remedy", membership.BlankRemedy)
	})
}

func (r *Replica) warnOutdated(t *epochRuntime) {
	r.opening.Log.Warn("peers no longer have the reconfigurations that this replica missed", "epoch", t.cfg.Cluster.Epoch,
		"remedy", "if it stays behind, restore it from its saved keys with the current cluster.toml and operators.toml "+
			`(see "After a long absence" in docs/operate/recover-replica.md)`)
}

// warnUnwitnessed runs once per epoch, and logs nothing that the peer has sent, because a Byzantine peer can cause it.
func (r *Replica) warnUnwitnessed(t *epochRuntime) {
	c := &t.cfg.Cluster
	r.opening.Log.Warn("a peer shows a reconfiguration that too few replicas confirm", "epoch", c.Epoch,
		"remedy", "ask the operators. If they abandoned that change, the peer is faulty. If they forced it, start the "+
			"other replicas of its epoch and submit it again. Otherwise restore this replica's keys with the current "+
			`cluster.toml and operators.toml (see "Too few witnesses" in docs/operate/recover-cluster.md)`)
}

// handleStateLoss begins a key rotation after the peers have shown that the replica has lost state.
func (r *Replica) handleStateLoss(t *epochRuntime, m *host.Memory, by group.ID) error {
	o := r.opening
	why := fmt.Sprintf("%s has heard more of this replica, or of the epoch, than its data directory records", by)
	if m.Blank {
		why = blankDirectory
	}
	switch {
	case o.Transport != nil && m.Blank:
		return fmt.Errorf("%w; or, %s", errNoRotation(t.cfg, why), ifNew(t.cfg))
	case o.Transport != nil && o.dir.Copied(): // a replica that only lags cannot be told from one that has lost state
		return fmt.Errorf("%w; or, %s", errNoRotation(t.cfg, why), ifMoved(t.cfg))
	case o.Transport != nil:
		return errNoRotation(t.cfg, why)
	case !o.setup(t.cfg).CanRotate():
		o.Log.Error("this replica has lost its durable state and takes part in nothing", "why", why)
		t.lifecycle.cannotRotate = why + `; set storage.mode to "durable" in node.toml and restart the replica: it then ` +
			"gets a new key"
		return nil
	}
	o.Log.Warn("this replica has lost its durable state; requesting a new key from its peers", "why", why)
	t.lifecycle.stateLost.Store(true)
	return o.dir.RecordLoss(t.cfg, membership.Loss{Epoch: t.cfg.Cluster.Epoch}, why)
}

// rotationRetry is the pause after a failure to create the change for a new key.
const rotationRetry = 2 * time.Second

// proposeRotation gives the membership machine the change that rotates the replica's session key.
func (r *Replica) proposeRotation(ctx context.Context, t *epochRuntime, operators reconfig.Operators) {
	l, o := t.lifecycle, r.opening
	defer l.Wake()
	defer l.rotating.Store(false)
	key, change, err := r.signRotation(ctx, t.cfg, operators)
	l.With(func(_ clock.Instant, m *membership.Member) {
		if err == nil {
			o.lacks.End(health.Device)
			l.Requests.SignWith(key.Sign)
		}
		m.Announced(change, err)
	})
	if err == nil {
		return
	}
	o.Log.Warn("cannot rotate the session key yet; retrying", "why", err)
	if errors.Is(err, identity.ErrSilent) && ctx.Err() == nil {
		o.lacks.Begin(health.Device, fmt.Sprintf("the replica cannot get a new session key because the device "+
			"that holds its identity key does not respond (%v): check the device and its helper program", err))
	}
	_ = chans.Sleep(ctx, rotationRetry)
}

// signRotation returns the replica's identity key, and the change for the new session key in its data directory.
func (r *Replica) signRotation(ctx context.Context, cfg config.Config, operators reconfig.Operators) (identity.Key,
	*reconfig.Document, error) {
	session, err := r.opening.dir.NewKey(cfg)
	if err != nil {
		return nil, nil, err
	}
	self, _ := cfg.Cluster.Replica(cfg.Node.ID)
	permanent, err := identity.Open(ctx, cfg.Dir, self)
	if err != nil {
		return nil, nil, err
	}
	device, consent, err := identity.Next(ctx, cfg.Dir, self)
	if err != nil {
		return nil, nil, err
	}
	d, err := reconfig.NewMove(cfg.Cluster, operators, cfg.Node.ID, session.Public().(ed25519.PublicKey), permanent.Sign,
		device, consent)
	if err != nil {
		return nil, nil, err
	}
	d.Introduce(cfg.Cluster, session)
	return permanent, d, nil
}
