package replica

import (
	"sync"

	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/engine/membership"
)

// Renew implements operator.Renewer.
func (m member) Renew(text []byte, challenge [32]byte, proof []byte) (reconfig.Vote, error) {
	return m.voter().Renew(text, challenge, proof)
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

// CheckPause implements membership.Process.
func (m member) CheckPause(d *reconfig.Document) error {
	r, l := &m.replica.renewals, m.lifecycle
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.last.Check(l.Now(), l.Config(), d)
}
