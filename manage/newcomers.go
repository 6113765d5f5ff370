package manage

import (
	"fmt"
	"slices"
	"strings"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/ops/survey"
)

// checkSetups refuses a change whose next epoch needs new replicas that run, but could not take part in it.
func (p *plan) checkSetups(voters []survey.Member) error {
	sizes, err := p.next.Group()
	available := len(slices.DeleteFunc(slices.Clone(voters), func(m survey.Member) bool {
		return !goesOn(m.Replica, p.next)
	}))
	if err != nil || available >= sizes.Quorum() {
		return err
	}
	fresh := p.running.fresh(p.next)
	var why []string
	for _, m := range survey.Some(p.ctx, fresh, len(fresh)) {
		switch {
		case m.Err != nil:
		case !p.admits(m):
			why = append(why, fmt.Sprintf("r%d was set up for another change; write this change to a file with --out, "+
				"and join a new replica with that file", m.ID))
		case otherApplications(voters, m) > p.running.F:
			why = append(why, fmt.Sprintf("r%d runs another application than its peers; correct app.kind in its %s, or "+
				"start the program that embeds the replica", m.ID, config.NodeFile))
		default:
			available++
		}
	}
	if len(why) == 0 || available >= sizes.Quorum() {
		return nil
	}
	return unavailable("the next epoch would stall: %s", strings.Join(why, "; "))
}

// admits reports whether a new replica was set up for the change, possibly before some key rotations.
func (p *plan) admits(m survey.Member) bool {
	if m.State.Config == p.next.Digest() ||
		p.document != nil && m.State.Config == p.document.Original().Change.Next.Digest() {
		return true
	}
	series := p.running.RotatedFrom
	if series == [32]byte{} {
		return false
	}
	all := p.past().configurations
	if i := slices.IndexFunc(all, func(c config.Cluster) bool { return c.Epoch+1 == m.State.Epoch }); i >= 0 {
		return reconfig.SeriesOf(&all[i]) == series && m.State.Config == reconfig.NextAfter(p.change(), &all[i]).Digest()
	}
	// No history contains the first epoch. Without it, only an intervening change can be ruled out.
	return slices.ContainsFunc(all, func(c config.Cluster) bool {
		return c.Epoch == m.State.Epoch && c.RotatedFrom == series
	})
}

// otherApplications counts the replicas that report another built-in application than m, or none instead of one.
func otherApplications(replicas []survey.Member, m survey.Member) (count int) {
	for _, r := range replicas {
		if r.State.BuiltIn != "" && m.State.BuiltIn != "" && r.State.BuiltIn != m.State.BuiltIn {
			count++
		}
	}
	return count
}
