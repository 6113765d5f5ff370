package manage

import (
	"context"
	"fmt"
	"time"

	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/ops/change"
	"github.com/primebft/prime/internal/ops/survey"
	"github.com/primebft/prime/internal/sys/errkind"
)

// fate finds out what has become of the signed change.
func (p *plan) fate() change.Fate { return baseOf(p.running).Fate(p.document, p.following) }

// concluded ends Sign or Submit for a change file that can no longer be committed. Both results are nil if it can.
func (p *plan) concluded(file string) (*Result, error) {
	summary := fmt.Sprintf("epoch %d is already running", p.running.Epoch)
	switch p.fate() {
	case change.Undecided:
		return nil, nil
	case change.Superseded:
		return nil, p.notBased(file)
	case change.Untraced:
		return nil, p.stopped(change.Unavailable("%s can no longer be committed, and too few replicas show whether "+
			"it was; compare it with prime config show before you create another change", file))
	case change.Enacted:
		summary = fmt.Sprintf("the change was already committed; epoch %d is running", p.running.Epoch)
	}
	p.next, p.then = p.running.Cluster, p.running.Operators
	return p.already(OutcomeRunning, summary), nil
}

func (p *plan) notBased(file string) error {
	if base := p.document.Change.Epoch - 1; p.unconfirmed && base > p.running.Epoch {
		return errkind.Invalid(fmt.Errorf("%s is based on epoch %d, but %s has epoch %d, and too few replicas respond to "+
			"prove a later one; update your cluster.toml and operators.toml %s, and repeat the command",
			file, base, p.file, p.running.Epoch, reconfig.SeeTrustedFiles), ErrConflict)
	}
	return errkind.Invalid(fmt.Errorf(
		"%s is not based on the configuration of the current epoch %d; create the change again",
		file, p.running.Epoch), ErrConflict)
}

// expired returns the error for a change file whose deadline has passed by some clock.
func (p *plan) expired(file string) error {
	if p.survives() || isPast(p.ctx, p.running, p.document.Change.Until) {
		return errkind.Invalid(fmt.Errorf("%s expired at %s; create the change again with a longer --valid",
			file, p.until()), ErrConflict)
	}
	return errkind.Invalid(fmt.Errorf("%s expired at %s, but no quorum confirms that the cluster has passed that time "+
		"without committing it; check the clocks and prime status, and repeat the command", file, p.until()), ErrPending)
}

// isPast reports whether the running epoch can no longer commit a change with this deadline. The agreed time of the
// proposal counts, and a proposal can be executed much later. So a quorum must have passed the deadline, and then have
// executed all proposals that it knew by then.
func isPast(ctx context.Context, c *survey.Running, deadline time.Time) bool {
	proposed := map[int]uint64{}
	_, err := await(ctx, c.Replicas, change.Quorum(c.Cluster), survey.Timeout, func(m survey.Member) bool {
		s := &m.State
		if s.Epoch != c.Epoch || s.Ending > 0 || s.Time != 0 && s.Time <= deadline.UnixNano() { // 0: it has no agreed time
			return false
		}
		if _, known := proposed[m.ID]; !known {
			proposed[m.ID] = s.Proposed
		}
		return s.Executed >= proposed[m.ID]
	})
	return err == nil
}
