package node

import (
	"context"
	"crypto/ed25519"
	"fmt"
	"slices"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/engine/membership"
)

// A replica that has forgotten what it signed must not sign anything else in the same epoch. The others know:
// it asks them before it begins, whenever its folder cannot show that it remembers everything.

// Vouch returns when this replica may go on, which may have forgotten something that counts: see host.Memory. sure: it
// has not. If it must not go on, Vouch returns only when ctx ends.
type Vouch func(ctx context.Context, m host.Memory) (sure bool)

// remember gives the loop the log to replay, and the check that follows.
func (n *Node) remember(p *past, o Options) {
	l := n.loop
	l.past, l.check = p, n.plan.CheckFor(p.empty())
	switch {
	case n.Silent():
		l.check, l.vouch = membership.FullCheck, func(ctx context.Context, _ host.Memory) bool {
			<-ctx.Done()
			return false
		}
	case l.check != membership.NoCheck:
		l.vouch = func(ctx context.Context, m host.Memory) bool {
			m.Self, m.Group = n.self, n.keyring.Group()
			return o.Vouch(ctx, n.plan.Memory(l.check, m))
		}
	}
	l.restoring.Store(p != nil || l.vouch != nil)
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

// empty reports whether there is no log, or one with only the record from which its core is created.
func (p *past) empty() bool {
	if p == nil {
		return true
	}
	e := p.Log.Extent()
	return p.Start.Ordinal == 0 && e.Next-e.First <= 1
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
	l.asking.Store(true)
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	known := make(chan bool, 1)
	go func() { known <- l.vouch(ctx, m) }()
	for {
		select {
		case sure := <-known:
			l.restoring.Store(l.past != nil)
			if l.check == membership.FullCheck {
				l.since.Store(&host.Certainty{Sure: sure, View: status.View, Executed: status.Executed, Heard: status.Heard})
			}
			l.asking.Store(false)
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

// mark writes the start marker, unless the plan delays that until after the check.
func (n *Node) mark() error {
	if !n.plan.MarkEarly {
		return nil
	}
	return n.dir.Mark(n.cfg, n.keyring.Header(n.self).Incarnation)
}

// begun notes that the replica remembers everything, before it signs anything: from now on its folder is neither new
// nor a copy.
func (n *Node) begun() bool {
	if err := n.dir.Admit(n.cfg, n.keyring.Header(n.self).Incarnation); err != nil {
		n.broke(fmt.Errorf("cannot record that this replica has started: %w", err))
		return false
	}
	return true
}

// Testimony is what the replica says to another one that may have forgotten something. Who doubts himself is no
// witness: then Heard is what he remembers. While the replica still goes through its log, Heard is nil: the rest of the
// log may say more.
func (n *Node) Testimony() host.Witness {
	if n.loop.past != nil && n.loop.started.Load() == nil && !n.loop.asking.Load() {
		return host.Witness{Replica: n.self}
	}
	s := n.standing()
	return host.Testify(n.self, &s.Status, s.at, n.Doubtful(), n.loop.since.Load())
}

// Silent reports whether the replica was opened to take part in nothing: it has heard nothing, either.
func (n *Node) Silent() bool { return n.plan.Role != membership.Signs }

// Doubtful reports whether the replica takes part in nothing because it may have forgotten what it signed.
func (n *Node) Doubtful() bool { return n.loop.asking.Load() && n.loop.check == membership.FullCheck }

// Uncertain reports whether it is not known yet that the replica remembers everything. It need not have asked: it may
// leave its epoch while it still goes through its log.
func (n *Node) Uncertain() bool {
	return n.loop.check == membership.FullCheck && n.loop.since.Load() == nil
}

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
