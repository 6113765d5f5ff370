package replica

import (
	"sync"

	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/engine/membership"
)

// Renew implements operator.Renewer.
func (m member) Renew(text []byte, challenge [32]byte, proof []byte) (reconfig.Vote, error) {
	vote := reconfig.Vote{}
	if err := m.canRotate(); err != nil {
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
	if err := m.ready(readyShort); err != nil {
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
