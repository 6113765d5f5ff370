package membership

import (
	"slices"

	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/conf/succession"
)

// allowedAt reports whether a replica with the given progress may follow a plan, in view of the updates that it would
// lose. The routes call it to pass over unusable candidates, and Member.store enforces it.
//
// A returning replica discards updates when it follows a forced change whose checkpoint (Survivors.Ordinal) is before
// its own last executed ordinal. It loses the updates after that checkpoint; with several forced changes, after the
// earliest. Ordinary changes and key rotations discard nothing. A replica follows a forced change only if:
//
//  1. A route has confirmed the target epoch, by enough peers or by the operators' completion (planNext, planChain).
//     phaseEnded alone discards nothing.
//  2. The replica has replayed its write-ahead log. Until then it can neither count nor save the updates.
//  3. The operators have accepted the loss (succession.MayDiscard). Either the forced change is final, or the replica
//     has executed nothing after Survivors.Newest, the last ordinal that they knew of. A change that cannot be expected
//     to have a completion (no submission key, or rules before 8) counts as final here.
//
// A skip lacks the documents that condition 3 needs, so it is allowed only if it discards nothing.
//
// If no plan is allowed, the replica keeps its updates and stays in its epoch, until a peer shows that the change is
// final or an operator intervenes.
//
// The conditions apply to the progress at the time of the decision, which is final. Until the owner has stopped the
// node, the replica can execute further ordinals, even beyond Survivors.Newest or lastKept. They are rolled back like
// the others. Had their messages arrived a moment later, the replica would have left without them as well.
//
// The owner carries out the rollback (storeChange and checkRollback in server/replica). It saves the discarded updates
// that are still in memory to given-up.json: before Changes.Begin stores a forced change of a chain, and again after
// the node has stopped, before it stores Output.Follow. Only a replica that has by then executed beyond the checkpoint
// (in a skip, lastKept) stops with ErrGivenUp. Its restart loads the new epoch's state.
//
// Two other losses of updates have their own rules: a survivor that gets a forced change directly from an operator
// (accept.go), and the reset of an ephemeral cluster, which discards everything, also in a chain (reset.go).
func (p *followPlan) allowedAt(at Progress) bool {
	switch {
	case p.route == routeRelease || p.route == routeAdmission: // the cluster has decided these changes
		return true
	case p.route == routeSkip:
		return !at.Replaying && at.Executed <= p.lastKept
	case at.Replaying:
		return !slices.ContainsFunc(p.changes, isForced)
	}
	return succession.MayDiscard(at.Executed, p.changes...)
}

func isForced(d *reconfig.Document) bool { return d.Change.Survivors != nil }
