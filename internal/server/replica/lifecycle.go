package replica

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"net/netip"
	"sync"
	"time"

	"github.com/primebft/prime/app"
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
	"github.com/primebft/prime/internal/server/node"
	"github.com/primebft/prime/internal/state/transfer"
	"github.com/primebft/prime/internal/sys/address"
	"github.com/primebft/prime/internal/sys/health"
)

// What package membership decides about a replica's epochs happens here.

// lifecycle is what a replica is asked by its node in an epoch, and has found out for it.
type lifecycle struct {
	*memberloop.Driver
	node      *node.Node // is there when Run is called
	renewable bool       // the others can give the replica a new key

	mu        sync.Mutex
	memory    *host.Memory    // what may not be everything; nil: it is
	confirmed chan struct{}   // closed when it is, or has to be taken for that
	sure      bool            // it is
	stuck     string          // why the replica takes part in nothing for good
	stateless bool            // the node lacks the state of the epoch
	fetch     transfer.Target // with which that begins; zero: nobody has said
	found     chan struct{}   // closed when somebody has
	announces bool            // the change is being made that gives the replica a new key

	announcing sync.WaitGroup // whoever makes it
}

// newLifecycle is that of a replica in an epoch that it begins, or is started in.
func (o *opening) newLifecycle(cfg config.Config, a app.Application, changes *reconfig.Chain,
	roll *reconfig.Roll) (*lifecycle, error) {
	m := membership.Config{Cluster: cfg.Cluster, Former: o.dir.Former(cfg), Self: cfg.Node.ID,
		Key: cfg.Key.Public().(ed25519.PublicKey), Whole: !delivery.Outlives(a, cfg.Cluster.ApplicationVersion),
		IsMember: func(c *config.Cluster) bool {
			next := cfg
			next.Cluster = *c
			return o.dir.Keys().FindSelf(&next)
		},
		Operators: func() (reconfig.Operators, error) { return readOperators(cfg) }}
	l := &lifecycle{renewable: o.setup(cfg).CanRotate(), confirmed: make(chan struct{}),
		found: make(chan struct{})}
	m.Changes, m.Roll = &known{changes, l}, roll
	var err error
	l.Driver, err = memberloop.NewDriver(o.began, &memberloop.Requests{Own: cfg.Key, Asker: o.asker(cfg)}, m)
	return l, err
}

// known is the changes that a replica knows. Its node hears when one comes late.
type known struct {
	*reconfig.Chain
	lifecycle *lifecycle
}

// Keep implements membership.Changes.
func (k *known) Keep(d *reconfig.Document) error {
	err := k.Chain.Keep(d)
	if err == nil {
		k.lifecycle.node.Learned()
	}
	return err
}

// asker is this replica as one that asks others at their ports for replicas; nil: it has no links of its own to them.
func (o *opening) asker(cfg config.Config) *operator.Asker {
	if !o.hasPeerPort(cfg) {
		return nil
	}
	self, _ := cfg.Cluster.Replica(cfg.Node.ID)
	host, _, _ := address.Split(self.PeerAddress) // it was checked when it was read
	who := &operator.Asker{Links: self.PeerAddress,
		From: address.Source{Host: host, Patience: membership.AnswerTime / 4}}
	if at, _ := cfg.Listen(); at != "" {
		if listens, err := netip.ParseAddrPort(at); err == nil {
			who.From.Listens = listens.Addr()
		}
	}
	return who
}

// confirmMemory implements node.Vouch.
func (l *lifecycle) confirmMemory(ctx context.Context, m host.Memory) (sure bool) {
	l.mu.Lock()
	l.memory = &m
	l.mu.Unlock()
	l.Wake()
	select {
	case <-l.confirmed:
	case <-ctx.Done():
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.sure
}

// newest is the checkpoint with which the node begins, which lacks the state of its epoch.
func (l *lifecycle) newest(ctx context.Context) (t transfer.Target, ok bool) {
	l.mu.Lock()
	l.stateless = true
	l.mu.Unlock()
	l.Wake()
	select {
	case <-l.found:
	case <-ctx.Done():
	case <-time.After(membership.AnswerTime): // the node wants to see whether it is needed still
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.fetch, l.fetch.Ordinal > 0
}

// self is what the replica knows of itself.
func (t *epochRuntime) self() membership.Self {
	l := t.lifecycle
	l.mu.Lock()
	defer l.mu.Unlock()
	return membership.Self{
		Connected: t.node.Connected(), Ending: t.node.Ending(), Over: isClosed(t.node.Over()),
		Newest: t.node.Checkpoints().Newest().Ordinal, HasLast: t.node.HasLast(), Memory: l.memory,
		Forgetful: isClosed(t.stateLost),
		Stateless: l.stateless && t.node.Restoring(),
	}
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// obey does what has been decided about a replica in its epoch, and is true if it has left that.
func (r *Replica) obey(ctx context.Context, t *epochRuntime, out *membership.Output,
	tell chan<- *reconfig.Document) bool {
	l := t.lifecycle
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.stuck != "" {
		out.State, out.Why = membership.Rekeying, l.stuck
	}
	if out.Removed != "" && out.Follow == nil {
		t.node.Remove(out.Removed)
		t.node.Lives(membership.Leaving, out.Removed)
	} else {
		t.node.Lives(out.State, out.Why)
	}
	switch {
	case out.Follow != nil:
		if out.State != membership.Leaving {
			r.opening.Log.Info("the cluster was reconfigured without this replica; catching up with the new epoch",
				"epoch", out.Follow.Change.Epoch)
		}
		tell <- out.Follow
		return true
	case out.Reset, r.roll != nil && out.Memory == host.Forgotten: // its directory does not show the loss
		t.fatal = t.errReset()
		if len(r.changes.After(t.cfg.Cluster.Epoch)) == 0 { // the next start is in this epoch, and must resign
			own := t.node.Keyring().Header(group.ID(t.cfg.Node.ID))
			t.fatal = cmp.Or(r.opening.dir.Mark(t.cfg, own.Incarnation), t.fatal)
		}
		return true
	case l.memory != nil && (out.Memory == host.Complete || out.Memory == host.Assumed):
		if l.memory.Intact && out.Memory == host.Assumed {
			r.opening.Log.Info("too few peers answered to rule out a rollback of the data directory; starting without that check")
		}
		l.memory, l.sure = nil, out.Memory == host.Complete
		close(l.confirmed)
	case l.memory != nil && out.Memory == host.Forgotten:
		why := fmt.Sprintf("%s has heard more of this replica, or of the epoch, than its data directory records", out.By)
		if r.opening.Transport != nil {
			t.fatal = errNoRotation(t.cfg, why)
			if r.opening.dir.Copied() { // a replica that only lags cannot be told from one that has lost state
				t.fatal = fmt.Errorf("%w; or, %s", t.fatal, ifMoved(t.cfg))
			}
			return true
		}
		r.forgets(t, why)
		return t.fatal != nil
	case out.Fetch.Ordinal > 0:
		if l.fetch.Ordinal == 0 {
			close(l.found)
		}
		l.fetch = transfer.Target{Ordinal: out.Fetch.Ordinal, Digest: out.Fetch.Digest}
	case out.Announce != nil && !l.announces:
		l.announces = true
		operators := *out.Announce // the next step writes over what is in out
		l.announcing.Go(func() { r.announce(ctx, t, operators) })
	}
	return false
}

// forgets notes that the replica has forgotten what it signed in its epoch. The caller holds mu of its lifecycle.
func (r *Replica) forgets(t *epochRuntime, why string) {
	l, log := t.lifecycle, r.opening.Log
	l.memory = nil
	if !l.renewable {
		log.Error("this replica has lost its durable state and takes part in nothing", "why", why)
		l.stuck = why + "; set storage.mode to \"durable\" in node.toml and restart the replica: it then gets a new key"
		l.Wake()
		return
	}
	log.Warn("this replica has lost its durable state; requesting a new key from its peers", "why", why)
	if t.fatal = r.opening.dir.RecordLoss(t.cfg, membership.Loss{Epoch: t.cfg.Cluster.Epoch}, why); t.fatal != nil {
		return
	}
	close(t.stateLost)
	l.Wake()
}

// announceAgain is how long a replica waits that could not make the change that gives it a new key.
const announceAgain = 2 * time.Second

// announce makes that change.
func (r *Replica) announce(ctx context.Context, t *epochRuntime, operators reconfig.Operators) {
	permanent, d, err := r.introduce(ctx, t.cfg, operators)
	if err != nil {
		r.opening.Log.Warn("cannot rotate the session key yet; retrying", "why", err)
	}
	switch {
	case errors.Is(err, identity.ErrSilent) && ctx.Err() == nil:
		r.opening.lacks.Begin(health.Device, fmt.Sprintf("the replica cannot get a new session key because the device "+
			"that holds its identity key does not respond (%v): check the device and its helper program", err))
	case err == nil:
		r.opening.lacks.End(health.Device)
	}
	t.lifecycle.With(func(_ clock.Instant, m *membership.Member) {
		if err == nil {
			t.lifecycle.Requests.SignWith(permanent.Sign)
		}
		m.Announced(d, err)
	})
	if err != nil {
		select {
		case <-time.After(announceAgain):
		case <-ctx.Done():
		}
	}
	t.lifecycle.mu.Lock()
	t.lifecycle.announces = false
	t.lifecycle.mu.Unlock()
	t.lifecycle.Wake()
}

// introduce makes the change that gives a replica the new key that its folder promises.
func (r *Replica) introduce(ctx context.Context, cfg config.Config, operators reconfig.Operators) (identity.Key,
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
