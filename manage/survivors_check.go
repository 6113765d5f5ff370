package manage

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/primebft/prime/internal/conf/addressbook"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/ops/change"
	"github.com/primebft/prime/internal/ops/survey"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/sys/errkind"
)

// A survivor cannot take back its acceptance of a forced reconfiguration, so these checks precede the submission.

// checkReach refuses a forced reconfiguration that too few members of the next epoch would start: the absent ones need
// more than its f to confirm it.
func (p *plan) checkReach() error {
	responding, _ := p.staying()
	if responding == 0 {
		return change.Unavailable("no surviving replica responds (see above); start the survivors, and repeat the command")
	}
	if reached := responding + len(p.fresh()); reached <= p.next.F {
		return change.Unavailable("only %d of the replicas of epoch %d would learn of the change, and the absent ones "+
			"follow only if %d do; start more survivors, or replace or remove the absent ones", reached,
			p.next.Epoch, p.next.F+1)
	}
	return nil
}

// staying returns how many members of both epochs respond, and the IDs of the others.
func (p *plan) staying() (responding int, absent []int) {
	for _, m := range p.running.Members {
		switch {
		case p.removes(m):
		case m.Err == nil:
			responding++
		default:
			absent = append(absent, m.ID)
		}
	}
	return responding, absent
}

// findOtherEpochs returns the members that respond, but not as replicas of the running epoch. Those in an earlier epoch
// get an Err. Members that seem lost are asked again, under any key. One that has rotated its key since the running
// epoch then has a State with its later epoch, and keeps its Err.
func (p *plan) findOtherEpochs() (responding []int) {
	ctx, cancel := context.WithTimeout(p.ctx, survey.Timeout)
	defer cancel()
	_, own, _ := ed25519.GenerateKey(nil) // never fails
	members, running := p.running.Members, p.running.Digest()
	unreachable := askEach(members, func(m survey.Member) error {
		if m.State.Epoch != 0 {
			return nil
		}
		at := operator.PeerAddress(nil, "", addressbook.From(ctx).Current(m.PublicKey, m.ClientAddress), nil)
		conn, err := at.Dial(ctx, own)
		if err != nil {
			return err
		}
		defer conn.Close()
		state, err := conn.State(ctx)
		if err == nil && state.Epoch > p.running.Epoch {
			members[m.ID-1].State = state
		}
		return err
	})
	for i := range members {
		m := &members[i]
		if m.Err == nil && m.State.Epoch <= p.running.Epoch && m.State.Config != running {
			m.Err = errOtherEpoch(m.State)
		}
		if m.Err != nil && unreachable[i] == nil {
			responding = append(responding, m.ID)
		}
	}
	return responding
}

func errOtherEpoch(s operator.State) error {
	return fmt.Errorf("it is in epoch %d, with a different configuration (%x)", s.Epoch, s.Config[:8])
}

// shownBy returns the change by which a replica says that an epoch has begun, or nil.
func (p *plan) shownBy(m survey.Member, epoch uint32) *reconfig.Document {
	if m.State.Epoch == 0 { // findLeft sets Err for a replica in another epoch, although it responds
		return nil
	}
	next := func(o *operator.Conn, ctx context.Context) ([]*reconfig.Document, error) { return o.Next(ctx, epoch-1) }
	if chain, err := survey.Ask(p.ctx, m.Replica, survey.Timeout, next); err == nil && len(chain) > 0 {
		return chain[0]
	}
	return nil
}

// errLaterEpoch is the conflict with a replica that reports a later epoch, and shows no competing forced change.
var errLaterEpoch = errors.New("a replica is in a later epoch")

// checkCompeting refuses a forced reconfiguration into an epoch that a replica has reached by another change, unless
// the operator treats that replica as lost.
func (p *plan) checkCompeting(epoch uint32, lost func(survey.Member) bool) error {
	for _, m := range p.running.Members {
		if lost(m) {
			continue
		}
		switch d := p.shownBy(m, epoch); {
		case d != nil && p.isOwn(d):
		case d != nil && p.competes(d, epoch):
			return competitionError(m.ID, &d.Change, time.Now())
		case p.isLater(m):
			return errkind.Mark(fmt.Errorf("r%d reports epoch %d, so this change may discard a newer state; update "+
				"cluster.toml %s and create the change again, or, if it is faulty, name r%d in "+
				"--remove-replica or --replace-replica", m.ID, m.State.Epoch, reconfig.SeeTrustedFiles, m.ID),
				ErrConflict, errLaterEpoch)
		}
	}
	return p.stopped(p.ctx.Err())
}

// isLater reports whether a replica is in a later epoch than the running one, other than the result of the change.
func (p *plan) isLater(m survey.Member) bool {
	return m.State.Epoch > p.running.Epoch && m.State.Config != p.next.Digest()
}

// checkNotBeyond refuses a replica that has executed more of the ending epoch than the change allows.
func (p *plan) checkNotBeyond(m survey.Member) error {
	if m.State.Config != p.document.Change.Before {
		return nil
	}
	return p.document.CheckBegins(m.State.Executed, p.document.Change.Until)
}

// checkStalled refuses a change file if the cluster has continued since it was written. The survivors may not know
// that, or be faulty, so the replicas that the change removes count too.
func (p *plan) checkStalled() error {
	var beyond []int
	for _, m := range p.running.Members {
		if p.checkNotBeyond(m) != nil {
			beyond = append(beyond, m.ID)
		}
	}
	if p.kind == change.Forced || len(beyond) <= p.running.F {
		return nil
	}
	return fmt.Errorf("the cluster has continued: %s executed updates after the change was created; destroy the file, or "+
		"stop those replicas to discard the updates", names(beyond))
}

// competitionError says that a replica has accepted another forced reconfiguration, and how to proceed.
func competitionError(id int, accepted *reconfig.Change, now time.Time) error {
	complete := fmt.Sprintf("submit the file epochs/%d.json from the directory of r%d with prime change submit",
		accepted.Epoch, id)
	if now.After(accepted.Until) {
		complete = fmt.Sprintf("update cluster.toml to epoch %d %s, %s, and start the new replicas", accepted.Epoch,
			reconfig.SeeTrustedFiles, complete)
	}
	return errkind.Mark(fmt.Errorf("r%d has accepted another forced reconfiguration, so this one would split the "+
		"cluster; to complete that one, %s; to abandon it, stop r%d and its new replicas permanently, and name r%d in "+
		"--remove-replica or --replace-replica", id, complete, id, id), ErrConflict)
}

// competes reports whether the operators have signed d as another forced reconfiguration into an epoch.
func (p *plan) competes(d *reconfig.Document, epoch uint32) bool {
	c := &d.Change
	return c.Survivors != nil && c.Cluster == p.running.ID && c.Epoch == epoch &&
		!p.isOwn(d) && p.running.Operators != nil && d.CheckSigned(*p.running.Operators) == nil
}

// isOwn reports whether d is the plan's change. While the change is still to be sent, it must be the same document,
// because absent members follow only f+1 replicas that show one document. Afterwards the same result is enough.
func (p *plan) isOwn(d *reconfig.Document) bool {
	if p.running.Epoch >= d.Change.Epoch {
		return change.Results(&d.Change, &p.next, p.then)
	}
	return p.document != nil && d.Digest() == p.document.Digest()
}

// checkSubmission checks a signed forced reconfiguration against the replicas' current state.
func (f *forced) checkSubmission(file string) error {
	if err := f.fits(file); err != nil && (!f.overdue || f.running.Operators == nil) {
		return err
	}
	if err := f.checkDocument(); err != nil {
		return err
	}
	if f.key == nil && f.document.NeedsKey() {
		f.completed = slices.ContainsFunc(f.running.Members, func(m survey.Member) bool {
			d := f.shownBy(m, f.next.Epoch)
			return d != nil && f.isOwn(d) && d.Completed()
		})
		if !f.completed {
			return errkind.Invalid(fmt.Errorf("%s lacks the key that submits this forced reconfiguration; %s", file,
				missingKeyRemedy))
		}
		f.overdue = true
	}
	f.findOtherEpochs()
	for _, m := range f.running.Members {
		if f.removes(m) && f.isLater(m) { // the file does not record whether the operator named it
			f.warn("r%d, which the change removes, reports epoch %d, so it may have a newer state", m.ID, m.State.Epoch)
		}
	}
	if err := f.checkCompeting(f.next.Epoch, f.removes); err != nil {
		return err
	}
	// An accepted change can only be finished.
	if slices.ContainsFunc(change.Staying(f.running.Members, f.next), f.reached) {
		return f.checkReach()
	}
	return cmp.Or(f.checkReach(), f.checkQuorum(), f.checkUntried())
}

// removes reports whether the change removes or replaces a replica.
func (p *plan) removes(m survey.Member) bool { return !change.Stays(m.Replica, p.next) }
