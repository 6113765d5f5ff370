package replica

import (
	"errors"
	"sync"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/server/node"
	"github.com/primebft/prime/internal/sys/dirlock"
	"github.com/primebft/prime/storage"
)

// renews reports whether a replica that has lost state gets a new key by itself.
func (o *opening) renews(cfg config.Config) bool {
	return o.asks(cfg) && o.Transport == nil && cfg.Node.Storage.Mode == config.StorageDurable
}

// asks reports whether there are others whom a replica can ask what they have heard of it.
func (o *opening) asks(cfg config.Config) bool { return o.answers(cfg) && hasWitnesses(cfg) }

// hasWitnesses reports whether the cluster has other replicas that count what they have heard of this one.
func hasWitnesses(cfg config.Config) bool {
	return feature.StateLossCheck.In(cfg.Cluster.Rules) && len(cfg.Cluster.Replicas) > 1
}

// noteEphemeralRun records that a replica whose last run was ephemeral needs a new key. cfg must be that of the newest
// epoch in its chain: the replica may have signed there before its cluster.toml was replaced.
func (o *opening) noteEphemeralRun(cfg config.Config, folder *dirlock.Folder) error {
	if !o.wasEphemeral {
		return nil
	}
	return noteLoss(cfg, folder.Write,
		stateLoss{Why: "it did not remember what it signed when it ran last", Epoch: cfg.Cluster.Epoch})
}

// noteLostLog notes in the folder of a replica that cannot be started why it has forgotten what it signed, if
// that is what is wrong and the others can renew it. It reports whether the replica can be started with less.
func (o *opening) noteLostLog(cfg config.Config, why error) bool {
	damaged := errors.Is(why, storage.ErrDamaged)
	lost := (damaged || errors.Is(why, node.ErrNoLog)) && o.renews(cfg)
	then, notes, ok := o.memory.Unusable(lost, damaged, cfg.Speaks())
	if !ok {
		return false
	}
	if notes {
		folder, err := node.Lock(cfg)
		if err == nil {
			err = errors.Join(noteLoss(cfg, folder.Write, stateLoss{Why: why.Error(), Log: true, Epoch: cfg.Cluster.Epoch}),
				folder.Release())
		}
		if err != nil {
			o.Log.Error("cannot record that this replica needs a new key", "error", err)
			return false
		}
	} else {
		o.Log.Warn("the remaining write-ahead log of this replica is unusable", "why", why)
	}
	o.memory = then
	return true
}

// Renew implements operator.Renewer.
func (m member) Renew(text []byte, challenge [32]byte, proof []byte) (reconfig.Vote, error) {
	vote := reconfig.Vote{}
	if err := m.canChange(); err != nil {
		return vote, err
	}
	d, err := reconfig.ParseRenewal(text, m.cfg.Cluster, challenge, proof)
	if err != nil {
		return vote, err
	}
	if err := m.check(d); err != nil {
		return vote, err
	}
	if err := m.replica.renewals.check(m.lifecycle, d); err != nil {
		return vote, err
	}
	if err := m.ready(); err != nil {
		return vote, err
	}
	if err := m.ahead(aheadShort); err != nil {
		return vote, err
	}
	if err := m.replica.changes.Propose(d, m.ordered()); err != nil {
		return vote, err
	}
	return reconfig.NewVote(m.cfg.Key, m.cfg.Cluster, m.cfg.Node.ID, d), nil
}

// renewals is when replicas were renewed last.
type renewals struct {
	mu   sync.Mutex
	last membership.Renewals
}

// note notes a change that has begun an epoch.
func (r *renewals) note(l *lifecycle, d *reconfig.Document) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.last.Note(l.Now(), d)
}

// check says why a replica cannot be renewed yet.
func (r *renewals) check(l *lifecycle, d *reconfig.Document) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.last.Check(l.Now(), l.Config(), d)
}
