package manage

import (
	"fmt"
	"slices"

	"github.com/primebft/prime/internal/ops/change"
	"github.com/primebft/prime/internal/ops/survey"
	"github.com/primebft/prime/internal/sys/errkind"
)

// resume finds the replicas that have accepted the change in an earlier call, and gives it to those that missed it.
func (f *forced) resume() error {
	var missed []survey.Member
	for _, m := range f.running.Members {
		if m.State.Config == f.document.Change.Before {
			missed = append(missed, m)
		} else if d := f.shownBy(m, f.next.Epoch); d != nil && d.Digest() == f.document.Digest() {
			f.takers, f.completed = append(f.takers, m), f.completed || d.Completed()
		}
	}
	if len(f.takers) == 0 { // the epoch began by another document with the same result
		return nil
	}
	if err := f.refusals(missed, f.checkNotBeyond); err != nil && f.key != nil && !f.completed {
		return err
	}
	for _, m := range missed {
		if err := f.give(m); err != nil && !f.completed {
			f.behind = append(f.behind, fmt.Sprintf(`r%d has missed the change, and does not accept it (%v); if it stays `+
				`behind, see "Too few witnesses" in docs/operate/recover-cluster.md`, m.ID, err))
		}
	}
	if f.key == nil && f.document.NeedsKey() && !f.completed {
		f.warn("no replica has the completion of this change, and the file lacks the key; if replicas stay behind, %s",
			missingKeyRemedy)
	}
	return nil
}

// checkInEffect checks that the running epoch results from the change. If fewer than f+1 replicas confirm that epoch,
// the operator's copy of the configuration decides.
func (p *plan) checkInEffect() error {
	own := change.Results(&p.document.Change, &p.running.Cluster, p.running.Operators)
	if !own || p.unconfirmed {
		if d := p.following(&p.running.Cluster, p.next.Epoch-1); d != nil {
			own = p.isOwn(d)
		} else if p.running.Epoch > p.next.Epoch {
			return change.Unavailable("the cluster is in epoch %d, and too few replicas show which change began epoch %d; "+
				"start the survivors, and repeat the command", p.running.Epoch, p.next.Epoch)
		}
	}
	switch {
	case !own:
		return errkind.Mark(p.excluded(), ErrConflict)
	case !p.unconfirmed:
		return nil
	}
	if err := p.checkCompeting(p.next.Epoch, p.removes); err != nil {
		return err
	}
	if !slices.ContainsFunc(p.running.Members, p.reached) {
		return change.Unavailable("the local cluster.toml has this change, but no replica that responds does (see " +
			"above); start the survivors that accepted it, and repeat the command")
	}
	return nil
}
