package manage

import (
	"fmt"
	"slices"

	"github.com/primebft/prime/internal/ops/change"
	"github.com/primebft/prime/internal/ops/survey"
	"github.com/primebft/prime/internal/sys/errkind"
)

// repeatForced submits a forced reconfiguration into an epoch that has begun. If it began by this change, the call
// finishes an interrupted one, and gives the change to the replicas that have missed it.
func (p *plan) repeatForced() (*Result, error) {
	if err := p.checkInEffect(); err != nil {
		return nil, err
	}
	var accepted, missed []survey.Member
	for _, m := range p.running.Members {
		if m.State.Config == p.document.Change.Before {
			missed = append(missed, m)
		} else if d := p.shownBy(m, p.next.Epoch); d != nil && d.Digest() == p.document.Digest() {
			accepted, p.completed = append(accepted, m), p.completed || d.Completed()
		}
	}
	var left []string
	if len(accepted) > 0 { // otherwise the epoch began by another document with the same result
		if err := p.refusals(missed, p.checkNotBeyond); err != nil && p.key != nil && !p.completed {
			return p.pending(change.Deciding, err)
		}
		for _, m := range missed {
			if err := p.give(m); err != nil && !p.completed {
				left = append(left, fmt.Sprintf(`r%d has missed the change, and does not accept it (%v); if it stays behind, `+
					`see "Too few witnesses" in docs/operate/recover-cluster.md`, m.ID, err))
			}
		}
		if p.key == nil && p.document.NeedsKey() && !p.completed {
			p.warn("no replica has the completion of this change, and the file lacks the key; if replicas stay behind, %s",
				missingKeyRemedy)
		}
		if err := p.complete(accepted); err != nil {
			return p.pending(change.Awaiting, err)
		}
	}
	if p.unconfirmed || p.running.Epoch > p.next.Epoch {
		p.refresh()
		p.updateNames()
		return p.result(OutcomeRunning, p.repeatSummary(), left...), nil
	}
	r := p.already(OutcomeRunning, p.repeatSummary())
	r.Left = append(r.Left, left...)
	return r, nil
}

func (p *plan) repeatSummary() string {
	if p.unconfirmed {
		return p.begun()
	}
	return fmt.Sprintf("epoch %d is already running", p.running.Epoch)
}

// checkInEffect checks that the running epoch results from the change. If fewer than f+1 replicas confirm that epoch,
// the operator's copy of the configuration decides.
func (p *plan) checkInEffect() error {
	own := change.Results(&p.document.Change, &p.running.Cluster, p.running.Operators)
	if !own || p.unconfirmed {
		if d := p.following(&p.running.Cluster, p.next.Epoch-1); d != nil {
			own = p.isOwn(d)
		} else if p.running.Epoch > p.next.Epoch {
			return change.Unavailable("the cluster is in epoch %d, and too few replicas show which change began epoch %d; start "+
				"the survivors, and repeat the command", p.running.Epoch, p.next.Epoch)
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
