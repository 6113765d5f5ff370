package manage

import (
	"fmt"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/ops/change"
	"github.com/primebft/prime/internal/ops/survey"
	"github.com/primebft/prime/internal/sys/errkind"
)

// baseOf returns a running cluster for the judges.
func baseOf(c *survey.Running) change.Base {
	return change.Base{Cluster: &c.Cluster, Operators: c.Operators, Members: c.Members}
}

// fresh returns the replicas of the next configuration that are not in the running one.
func (p *plan) fresh() []config.Replica { return baseOf(p.running).Fresh(p.next) }

// started counts the new replicas that run, and are set up for the next configuration or can follow to it.
func (p *plan) started(fresh []config.Replica, needed int) int {
	count, digest := 0, p.next.Digest()
	for _, m := range survey.Some(p.ctx, fresh, needed) {
		if m.Err == nil && m.State.Rules >= p.next.Rules && (m.State.Epoch < p.next.Epoch || m.State.Config == digest) {
			count++
		}
	}
	return count
}

// returning refuses to add a removed replica again with its old keys. Its data directory has the votes and state of its
// earlier membership and cannot be resumed, which would be noticed only after the replica counts as a member.
func (p *plan) returning() error {
	fresh := p.fresh()
	if len(fresh) == 0 {
		return nil
	}
	before := p.past().configurations
	for _, r := range fresh {
		for _, was := range before {
			if placeOf(r, p.running.Cluster) == 0 && placeOf(r, was) > 0 {
				return errkind.Invalid(fmt.Errorf("r%d has the key of a replica that was a member in epoch %d and has since been "+
					"removed, so its data directory cannot be reused; create a new one with prime keygen, and specify its "+
					"public key file", r.ID, was.Epoch))
			}
		}
	}
	return nil
}
