package node

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"slices"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/sys/dirlock"
)

// A replica that has forgotten what it signed must not sign anything else in the same epoch. The others know:
// it asks them before it begins, whenever its folder cannot show that it remembers everything.

// Vouch returns when this replica may go on, which may have forgotten something that counts: see host.Memory. sure: it
// has not. If it must not go on, Vouch returns only when ctx ends.
type Vouch func(ctx context.Context, n *Node, m host.Memory) (sure bool)

// vouching is a Vouch of one node.
type vouching func(ctx context.Context, m host.Memory) (sure bool)

// ErrStateLoss says that a replica may have lost state that it had voted with, and cannot rule that out.
var ErrStateLoss = errors.New("replica may have lost state")

// checkVouch refuses to start a replica whose directory leaves doubt if there is no Vouch to settle it.
func (n *Node) checkVouch(o Options) error {
	doubtful := !o.Accepted && (n.blank() || n.folder.Copied())
	if o.Heir != nil {
		doubtful = o.Heir.doubt
	}
	if o.Vouch != nil || n.silent || !doubtful && !o.Doubts {
		return nil
	}
	return fmt.Errorf("%w: %s does not show what r%d has signed, and the replica cannot ask its peers; open it with its "+
		"own links, or replace it", ErrStateLoss, n.cfg.Dir, n.self)
}

// remember gives the loop what the replica remembers, and whom it asks whether that is everything.
func (n *Node) remember(p *past, o Options) {
	n.loop.past = p
	// A folder that has been used, and is no copy, shows itself that this epoch has nothing of the replica yet.
	fresh := n.cfg.New() || n.folder.Used() && !n.folder.Copied()
	// With a transport of the program a marked directory is checked less strictly, so a new one is marked afterwards.
	unproven := n.blank() || o.OwnTransport && !n.folder.Used()
	late := o.Heir != nil && o.Heir.late
	if late {
		fresh, unproven = true, false
	}
	// This run may have marked the directory since, so in later epochs only the handoff has its earlier condition.
	n.restored = n.blank() || n.folder.Copied()
	if o.Heir != nil {
		n.restored = o.Heir.restored && (late || o.Heir.doubt && !n.cfg.New()) // a new key makes the directory new
		fresh = fresh && !n.restored
	}
	switch {
	case n.silent:
		n.loop.vouch = func(ctx context.Context, _ host.Memory) bool {
			<-ctx.Done()
			return false
		}
	case o.Vouch != nil && (o.Doubts || late || o.Heir == nil && n.doubt(p) || o.Heir != nil && o.Heir.doubt):
		n.unmarked = unproven || n.folder.Copied()
		n.loop.vouch = func(ctx context.Context, m host.Memory) bool {
			m.Self, m.Group, m.New = n.self, n.keyring.Group(), fresh
			if unproven {
				m.Said = 0 // an earlier start has begun a log, and asked in vain
			}
			return o.Vouch(ctx, n, m)
		}
	}
	n.loop.restoring.Store(p != nil || n.loop.vouch != nil)
}

// mute is the configuration of a replica that takes part in nothing. There is nothing for it to remember, and
// it may have no key that the others would listen to.
func mute(cfg config.Config) config.Config {
	cfg.Node.Storage.Mode = config.StorageEphemeral
	cfg.Cluster.Replicas = slices.Clone(cfg.Cluster.Replicas)
	for i := range cfg.Cluster.Replicas {
		if r := &cfg.Cluster.Replicas[i]; r.ID == cfg.Node.ID && !cfg.Speaks() {
			r.PublicKey, r.Identity = cfg.Key.Public().(ed25519.PublicKey), nil
		}
	}
	return cfg
}

// blank reports whether nobody knows what the replica has signed: its folder has been made from a copy of its keys, and
// it has not begun there.
func (n *Node) blank() bool { return !n.folder.Used() && !n.cfg.New() }

// doubt reports whether the replica may have forgotten something: its folder is new, or a copy, or has never
// been given anything.
func (n *Node) doubt(p *past) bool {
	if !n.folder.Used() || n.folder.Copied() || p == nil {
		return true
	}
	e := p.Log.Extent()
	return p.Start.Ordinal == 0 && e.Next-e.First <= 1 // what its core is made with
}

// vouched waits until it is known that the replica remembers everything, and takes part in nothing before.
// false: it ends.
func (l *loop) vouched(stop <-chan struct{}) bool {
	if l.vouch == nil {
		return l.certain()
	}
	status := l.status()
	m := host.Memory{At: status.at}
	if own := status.Heard; l.past != nil && len(own) > 0 {
		m.Said = own[l.self.Index()]
	}
	l.restoring.Store(true)
	l.doubtful.Store(true)
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	known := make(chan bool, 1)
	go func() { known <- l.vouch(ctx, m) }()
	for {
		select {
		case sure := <-known:
			l.restoring.Store(l.past != nil)
			l.since.Store(&host.Certainty{Sure: sure, View: status.View, Executed: status.Executed, Heard: status.Heard})
			l.doubtful.Store(false)
			return l.certain()
		case c := <-l.ask:
			c <- l.status()
		case c := <-l.drain:
			l.drains = append(l.drains, c)
			l.answerDrains() // perhaps nothing is under way
		case do := <-l.aside:
			do()
		case <-stop:
			cancel()
			<-known
			return false
		}
	}
}

// mark records in the directory that the replica runs there, unless that has to wait for the check for lost state.
func (n *Node) mark() error {
	if n.silent {
		return nil // nothing is signed
	}
	if n.folder.Copied() {
		n.log.Warn("this data directory is a copy of the one in which the replica last ran. If the replica has run since "+
			"the copy was made, it needs a new key; under rules 2 or later its peers can detect that. Never run both copies",
			"folder", n.cfg.Dir)
	}
	// A copied or empty directory stays unmarked, so that every start repeats the check until the peers have answered.
	if n.unmarked {
		return nil
	}
	return n.settle()
}

// MarkUsed writes the marker that the check for lost state has held back. In a cluster that can be reset, the next
// start then resigns from this epoch.
func (n *Node) MarkUsed() error {
	if !n.unmarked {
		return nil
	}
	return n.settle()
}

// settle marks the directory as the one in which the replica runs from now on.
func (n *Node) settle() error {
	if n.folder.Used() {
		return n.folder.Settle(n.epoch)
	}
	id := n.cfg.Cluster.ID
	return n.folder.Mark(dirlock.Info{
		Cluster: fmt.Sprintf("%x", id[:]), Replica: int(n.self), Incarnation: n.keyring.Header(n.self).Incarnation, Started: n.monitor.Started(),
		Durable: n.durable(), Epoch: n.epoch,
	})
}

// begun notes that the replica remembers everything, before it signs anything: from now on its folder is neither new
// nor a copy.
func (n *Node) begun() bool {
	err := n.cfg.Begun()
	if n.unmarked {
		err = errors.Join(err, n.settle())
	}
	if err != nil {
		n.broke(fmt.Errorf("cannot record that this replica has started: %w", err))
		return false
	}
	return true
}

// Testimony is what the replica says to another one that may have forgotten something. Who doubts himself is no
// witness: then Heard is what he remembers. While the replica still goes through its log, Heard is nil: the rest of the
// log may say more.
func (n *Node) Testimony() host.Witness {
	if n.loop.past != nil && n.loop.started.Load() == nil && !n.Doubtful() {
		return host.Witness{Replica: n.self}
	}
	s := n.standing()
	return host.Testify(n.self, &s.Status, s.at, n.Doubtful(), n.loop.since.Load())
}

// Silent reports whether the replica was opened to take part in nothing: it has heard nothing, either.
func (n *Node) Silent() bool { return n.silent }

// Doubtful reports whether the replica takes part in nothing because it may have forgotten what it signed.
func (n *Node) Doubtful() bool { return n.loop.doubtful.Load() }

// Uncertain reports whether it is not known yet that the replica remembers everything. It need not have asked: it may
// leave its epoch while it still goes through its log.
func (n *Node) Uncertain() bool { return n.loop.vouch != nil && n.loop.since.Load() == nil }

// Write puts a file into the replica's folder whole or not at all.
func (n *Node) Write(name string, text []byte) error { return n.folder.Write(name, text) }

// life is what a replica does about its epoch, and what it waits for.
type life struct {
	state membership.State
	why   string
}

// Lives says what the replica does about its epoch, and for people what it waits for.
func (n *Node) Lives(state membership.State, why string) {
	if was := n.life.Load(); was == nil || was.state != state || was.why != why {
		n.life.Store(&life{state, why})
	}
}
