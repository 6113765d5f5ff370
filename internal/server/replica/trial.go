package replica

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"sync"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/server/node"
	"github.com/primebft/prime/transport/mesh"
)

// What a replica tries before it votes for a change: a quorum of replicas that cannot begin the next epoch would have
// ended the cluster.

// mostTried is how many verdicts are remembered in an epoch. Then it forgets all.
const mostTried = 64

// trials is what became of changes that were tried in an epoch, by digest. The zero value is ready.
//
// Whoever has a change that operators have signed can ask for votes for it without end, and a compromised replica for
// one new key after the other. A trial takes milliseconds, and with many key shares tens of them. So there is one at a
// time, none for what cannot get a vote anyway, and one only for each change.
type trials struct {
	mu    sync.Mutex
	known map[[32]byte]error
}

// of is the verdict on a change.
func (t *trials) of(change [32]byte, try func() error) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	verdict, tried := t.known[change]
	if tried {
		return verdict
	}
	if t.known == nil || len(t.known) >= mostTried {
		t.known = map[[32]byte]error{}
	}
	verdict = try()
	t.known[change] = verdict
	return verdict
}

// tries says why the replica could not go on in the epoch that a change begins. It opens nothing and writes nothing.
func (m member) tries(d *reconfig.Document) error {
	if d.Change.Survivors == nil {
		if err := m.replica.changes.Room(d, m.ordered()); err != nil {
			return err
		}
	}
	next, o := m.cfg, m.replica.opening
	next.Cluster = d.Change.Next
	stays := o.dir.Keys().FindSelf(&next)
	// A replica that leaves checks what does not depend on itself, because a change may replace all replicas.
	err := o.checkProgram(next)
	if err == nil && stays {
		err = cmp.Or(node.CheckBuildFor(d), delivery.CheckVersion(m.replica.app, next.Cluster.ApplicationVersion, false))
	}
	if err == nil && stays {
		err = m.trials.of(d.Digest(), func() error { return o.try(next) })
	}
	if err == nil && stays && d.Change.Renewal == nil { // not remembered: the operator can correct the topology
		err = o.tryOverlay(next, func() (reconfig.Operators, error) { return d.Change.Operators, nil })
	}
	if err != nil {
		return fmt.Errorf("r%d could not run epoch %d: %w", m.cfg.Node.ID, next.Cluster.Epoch, err)
	}
	return nil
}

// checkProgram applies the requirements of the program that has opened the replica.
func (o *opening) checkProgram(cfg config.Config) error {
	if o.ConfigCheck == nil {
		return nil
	}
	return o.ConfigCheck(cfg)
}

// try builds the keys, the core and the links of a configuration, and discards them.
func (o *opening) try(cfg config.Config) error {
	if err := node.Try(cfg, o.Threshold); err != nil {
		return err
	}
	return o.tryLinks(cfg)
}

// tryOverlay builds the transport over the overlay network, if the replica uses one, and discards it.
func (o *opening) tryOverlay(cfg config.Config, operators func() (reconfig.Operators, error)) error {
	if cfg.Node.Network.Overlay == "" {
		return nil
	}
	over, err := newOverlay(cfg, operators, slog.New(slog.DiscardHandler))
	if err != nil {
		return err
	}
	return over.Close()
}

// tryLinks says why there could be no links to the other replicas.
func (o *opening) tryLinks(cfg config.Config) error {
	options := o.meshOptions(cfg)
	options.Listen, _ = cfg.Listen() // it is never started
	links, err := mesh.New(options)
	if err != nil {
		return err
	}
	return links.Close()
}

// ordered is the ordered time of the last ordinal that the replica has executed, Unix nanoseconds; 0 if it does not
// know. It is 0, too, when a change has been decided: that is needed although it may have expired since.
func (m member) ordered() int64 {
	records := m.node.Records()
	last := records.Position().Ordinal
	if last == 0 {
		return 0
	}
	newest, err := records.Next(context.Background(), last) // does not wait: it is there, or was
	if err != nil || len(newest) == 0 || m.node.Ending().Decided != 0 {
		return 0
	}
	return newest[0].Time
}
