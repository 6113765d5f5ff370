package manage

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/ops/change"
	"github.com/primebft/prime/internal/ops/survey"
	"github.com/primebft/prime/internal/rpc/operator"
)

// checkSetups refuses a change whose next epoch needs new replicas that run, but could not take part in it.
func (t *transition) checkSetups() error {
	t.unfit = nil
	fresh, needed := t.fresh(), change.Needed(t.next, t.voters)
	if needed == 0 {
		return nil
	}
	var why []string
	for _, m := range survey.Some(t.ctx, fresh, len(fresh)) {
		switch {
		case m.Err != nil:
			continue
		case !t.admits(m):
			why = append(why, fmt.Sprintf("r%d was set up for another change; write this change to a file with --out, "+
				"and join a new replica with that file", m.ID))
		case t.otherApplications(t.voters, m) > t.running.F:
			why = append(why, fmt.Sprintf("r%d runs another application than its peers; correct app.kind or "+
				"app.store_bytes in its %s, or start the program that embeds the replica", m.ID, config.NodeFile))
		default:
			needed--
			continue
		}
		t.unfit = append(t.unfit, m.ID)
	}
	if len(why) == 0 || needed <= 0 {
		return nil
	}
	return change.Unavailable("the next epoch would stall: %s", strings.Join(why, "; "))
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
	// No history contains the first epoch. It begins the series, and the new replica's configuration has its keys.
	text, _ := survey.Ask(p.ctx, m.Replica, survey.Timeout, func(o *operator.Conn, ctx context.Context) (string, error) {
		return o.Configuration(ctx, m.State.Epoch)
	})
	own, err := config.ParseCluster(config.ClusterFile, []byte(text))
	original := p.change()
	original.Epoch, original.Before, original.Next = own.Epoch, series, own
	return err == nil && reconfig.EqualExceptRotations(own, p.next) && reconfig.BegunBy(original) == own.BegunBy
}

// otherApplications counts the replicas that report another built-in application than m, none instead of one, or
// another way to transfer the state. A new application version may add snapshots.
func (p *plan) otherApplications(replicas []survey.Member, m survey.Member) (count int) {
	differ := func(a, b string) bool { return a != "" && b != "" && a != b }
	way := func(r survey.Member) string {
		if r.State.Application == "unattached" || p.next.ApplicationVersion != p.running.ApplicationVersion {
			return ""
		}
		return strings.TrimSuffix(r.State.Application, "-socket")
	}
	for _, r := range replicas {
		if differ(r.State.BuiltIn, m.State.BuiltIn) || differ(way(r), way(m)) {
			count++
		}
	}
	return count
}
