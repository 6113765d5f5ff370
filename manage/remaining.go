package manage

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/ops/etcdconf"
	"github.com/primebft/prime/internal/ops/survey"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/sys/address"
	"github.com/primebft/prime/internal/sys/shell"
)

// left is what people still have to do or to know when the next epoch runs. If it ran already, the steps are
// those since their copy of cluster.toml as it was when the command began.
func (p *plan) left() []string {
	before, next := p.known, p.next
	if p.running.Epoch < next.Epoch {
		before = p.running.Cluster
	}
	todo := []string{}
	if !p.maySave() {
		todo = append(todo, p.file+" was not updated; update it before you pass it on "+reconfig.SeeTrustedFiles)
	}
	for _, m := range survey.All(p.ctx, next) {
		was := placeOf(m.Replica, before)
		there := m.Err == nil && m.State.Epoch >= next.Epoch
		if was > 0 && was != m.ID {
			todo = append(todo, fmt.Sprintf("r%d is now r%d", was, m.ID))
		}
		switch {
		case there:
		case was > 0 && p.survives() && !p.completed:
			todo = append(todo, fmt.Sprintf("r%d has not reached the new epoch yet; if it does not catch up when it returns, %s",
				m.ID, p.submitAgain()))
		case was > 0:
			todo = append(todo, fmt.Sprintf("r%d has not reached the new epoch yet; it catches up automatically if its data "+
				"directory is intact, or if the new epoch has a quorum without it", m.ID))
		case m.Err == nil && feature.RebasedChanges.In(next.Rules):
			todo = append(todo, fmt.Sprintf("r%d was set up for epoch %d, and follows automatically if only key rotations "+
				"came between; if it keeps waiting, stop it, copy epochs/%d.json into its data directory if %d replicas have "+
				"the same file, and start it", m.ID, m.State.Epoch, next.Epoch, max(before.F, next.F)+1))
		default:
			todo = append(todo, fmt.Sprintf("r%d is new: copy %s and the %s next to it to the new machine, run prime join "+
				"--running there, and start the replica", m.ID, p.file, reconfig.OperatorsFile))
		}
	}
	for _, r := range before.Replicas {
		if placeOf(r, next) == 0 {
			todo = append(todo, p.stopRemoved(r)...)
		}
	}
	responding, absent := p.staying()
	if p.survives() && !p.completed && responding <= p.running.F && responding+len(absent) < len(p.running.Members) {
		todo = append(todo, "too few replicas are left to tell the removed ones of this change: move their data "+
			"directories away before they can start again, or they may resume the old epoch")
	}
	return append(todo, p.etcdRollback()...)
}

// stopRemoved tells the operator to stop a removed replica. If the next epoch uses its address, the process there may
// be the replacement, so the advice is given only if the removed replica still answers with its own key.
func (p *plan) stopRemoved(r config.Replica) []string {
	at := address.Same(r.PeerAddress)
	if !slices.ContainsFunc(p.next.Replicas, func(n config.Replica) bool { return address.Same(n.PeerAddress) == at }) {
		return []string{fmt.Sprintf("r%d at %s was removed: stop it", r.ID, r.PeerAddress)}
	}
	if survey.Some(p.ctx, []config.Replica{r}, 0)[0].Err != nil {
		return nil
	}
	return []string{fmt.Sprintf("the previous r%d still runs at %s: stop it before you start its replacement there",
		r.ID, r.PeerAddress)}
}

// placeOf is the id that a replica of one epoch has in another; 0 if it is not there. It may have a new session key.
func placeOf(r config.Replica, other config.Cluster) int {
	for _, o := range other.Replicas {
		if bytes.Equal(o.Permanent(), r.Permanent()) {
			return o.ID
		}
	}
	return 0
}

// etcdRollback is the step that follows a forced reconfiguration of prime-etcd, which may have discarded writes.
func (p *plan) etcdRollback() []string {
	if p.next.Survivors == [32]byte{} || !etcdconf.LooksLikeEtcd(p.next) {
		return nil
	}
	bump := shell.Command("prime-etcd", "bump-revision", "--dir", "FRONTEND")
	if p.next.ApplicationVersion == 0 {
		return []string{"watchers of prime-etcd may miss writes: restart them, or change to application_version=1 and " +
			"run " + bump}
	}
	const raises = "the first frontend of prime-etcd raises the revision before it serves, so that watchers list again"
	if p.next.ApplicationVersion < etcdconf.EndsLeases {
		return []string{raises + "; restart the clients that hold a lock, because they do not learn of its loss"}
	}
	return []string{raises + "; existing leases cannot be renewed, and expire after one TTL"}
}
