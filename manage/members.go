package manage

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/ops/survey"
	"github.com/primebft/prime/internal/sys/errkind"
)

// runningCluster is a running cluster that is to be changed.
type runningCluster struct{ *survey.Running }

// obstacle is why a replica cannot vote for the next configuration; empty if it can.
func (c *runningCluster) obstacle(m survey.Member, next config.Cluster) string {
	switch {
	case m.Err != nil:
		return m.Err.Error()
	case m.State.Ending > 0:
		return "another change is ending its epoch; wait for the next epoch"
	case m.State.Epoch != c.Epoch || m.State.Config != c.Digest():
		return fmt.Sprintf("it is in epoch %d", m.State.Epoch)
	case m.State.Operators == nil:
		return "it has no operator keys; see prime operators"
	case !slices.Equal(m.State.Operators.Encode(), c.Operators.Encode()):
		return "its operator keys differ from those of the other replicas; check its " + reconfig.OperatorsFile
	case m.State.Rules < next.Rules:
		return fmt.Sprintf("its binary supports only protocol versions (rules) 1 to %d; upgrade it", m.State.Rules)
	}
	return ""
}

// goesOn reports whether a replica is in the next configuration. Its id may be another one there.
func goesOn(r config.Replica, next config.Cluster) bool {
	return slices.ContainsFunc(next.Replicas, func(n config.Replica) bool { return n.PublicKey.Equal(r.PublicKey) })
}

// voters are the replicas that can vote for a change to the next configuration, and absent the ids of all others. It
// refuses what would leave either epoch without a quorum. later says that new replicas may still be started before the
// change is submitted. It also refuses if an absent replica is not in named, unless the change removes it.
func (c *runningCluster) voters(ctx context.Context, next config.Cluster, named []int,
	later bool) (voters []survey.Member, absent []int, err error) {
	now, err := c.Group()
	if err != nil {
		return nil, nil, err
	}
	then, err := next.Group()
	if err != nil {
		return nil, nil, err
	}
	for _, id := range named {
		if _, ok := c.Replica(id); !ok {
			return nil, nil, errkind.Invalid(fmt.Errorf("--absent: r%d is not a replica of this cluster", id))
		}
	}
	var unnamed, why []string
	there := 0
	for _, m := range c.Members {
		stays, obstacle := goesOn(m.Replica, next), c.obstacle(m, next)
		if obstacle != "" {
			why = append(why, fmt.Sprintf("r%d: %s", m.ID, obstacle))
		}
		switch {
		case slices.Contains(named, m.ID):
			absent = append(absent, m.ID)
		case obstacle != "":
			absent = append(absent, m.ID)
			if stays {
				unnamed = append(unnamed, fmt.Sprintf("--absent r%d", m.ID))
			}
		default:
			voters = append(voters, m)
			if stays {
				there++
			}
		}
	}
	reasons := ""
	if len(why) > 0 {
		reasons = " (" + strings.Join(why, "; ") + ")"
	}
	if len(voters) < now.Quorum() {
		return nil, nil, unavailable(
			"a change needs the votes of %d replicas, but only %d can vote%s; restore the other replicas first",
			now.Quorum(), len(voters), reasons)
	}
	if there < then.Quorum() && next.FormerF > 0 && there <= next.FormerF && len(c.fresh(next)) > 0 {
		return nil, nil, unavailable("the next epoch would stall: %d remaining replicas must confirm a lower f to the new "+
			"ones, but only %d would be available%s; restore the others, or add the new replicas in a separate change",
			next.FormerF+1, there, reasons)
	}
	if there < then.Quorum() {
		there += c.newcomers(ctx, next, then.Quorum()-there, later)
	}
	if there < then.Quorum() {
		return nil, nil, unavailable("the next epoch would stall: it needs %d of its %d replicas, but only %d would be "+
			"available%s; restore the unreachable replicas, or write the change to a file with --out, join the new replicas "+
			"with that file, and submit it when they are running", then.Quorum(), then.N(), there, reasons)
	}
	if len(unnamed) > 0 {
		return nil, nil, unavailable(
			"not all replicas can vote%s; fix them, or add %s to proceed and let them catch up later",
			reasons, strings.Join(unnamed, " "))
	}
	return voters, absent, nil
}

// fresh are the replicas of the next configuration that are not in this one.
func (c *runningCluster) fresh(next config.Cluster) (fresh []config.Replica) {
	for _, r := range next.Replicas {
		if !goesOn(r, c.Cluster) {
			fresh = append(fresh, r)
		}
	}
	return fresh
}

// newcomers counts the new replicas of the next configuration that run already, or all of them if they have time.
func (c *runningCluster) newcomers(ctx context.Context, next config.Cluster, needed int, later bool) int {
	fresh := c.fresh(next)
	if later {
		return len(fresh)
	}
	return started(ctx, fresh, next, needed)
}

// started counts the new replicas that run, and are set up for the next configuration or can follow to it.
func started(ctx context.Context, fresh []config.Replica, next config.Cluster, needed int) int {
	count, digest := 0, next.Digest()
	for _, m := range survey.Some(ctx, fresh, needed) {
		if m.Err == nil && m.State.Rules >= next.Rules && (m.State.Epoch < next.Epoch || m.State.Config == digest) {
			count++
		}
	}
	return count
}

// returning refuses to add a removed replica again with its old keys. Its data directory has the votes and state of its
// earlier membership and cannot be resumed, which would be noticed only after the replica counts as a member.
func (p *plan) returning() error {
	fresh := p.running.fresh(p.next)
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
