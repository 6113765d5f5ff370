package manage

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/ops/survey"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/sys/errkind"
	"github.com/primebft/prime/internal/sys/figures"
)

// A survivor cannot take back its acceptance of a forced reconfiguration, so these checks precede the submission.

// checkReach applies the two thresholds of succession.Witnesses to the absent members of the next epoch. It refuses a
// forced reconfiguration that too few members of that epoch would start, and warns if too few of them are survivors.
func (p *plan) checkReach() error {
	responding, absent := p.staying()
	if responding == 0 {
		return unavailable("no surviving replica responds (see above); start the survivors, and repeat the command")
	}
	if reached := responding + len(p.running.fresh(p.next)); reached <= p.next.F {
		return unavailable("only %d of the replicas of epoch %d would learn of the change, and the absent ones follow "+
			"only if %d do; start more survivors, or replace or remove the absent ones", reached, p.next.Epoch, p.next.F+1)
	}
	if p.lacksWitnesses() {
		p.warn("%s cannot catch up automatically while fewer than %d replicas of epoch %d have the change; for an "+
			"absent replica, %s", strings.Join(figures.Replicas(absent), " "),
			p.running.F+1, p.running.Epoch, reconfig.CopyRemedy(p.next.Epoch))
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

// lacksWitnesses reports whether the change keeps absent members, and at most f others that could confirm it to them.
func (p *plan) lacksWitnesses() bool {
	responding, absent := p.staying()
	return len(absent) > 0 && responding <= p.running.F
}

// checkCompeting refuses a forced reconfiguration if a replica has accepted another one for the same epoch, unless the
// operator treats that replica as lost. The replica must show the signed change: its word alone blocks nothing.
func (p *plan) checkCompeting(epoch uint32, lost func(survey.Member) bool) error {
	next := func(o *operator.Conn, ctx context.Context) ([]*reconfig.Document, error) { return o.Next(ctx, epoch-1) }
	for _, m := range p.running.Members {
		if m.State.Epoch == 0 || lost(m) { // findLeft sets Err for a replica in another epoch, although it responds
			continue
		}
		chain, err := survey.Ask(p.ctx, m.Replica, survey.Timeout, next)
		switch {
		case err == nil && len(chain) > 0 && p.competes(chain[0], epoch):
			return competitionError(m.ID, &chain[0].Change, time.Now())
		case m.State.Epoch >= epoch && m.State.Config != p.next.Digest():
			p.warn("r%d reports epoch %d, so it may have a newer state; make sure that it cannot run, or cancel and "+
				"use the cluster.toml from its directory", m.ID, m.State.Epoch)
		}
	}
	return p.stopped(notDecided, p.ctx.Err())
}

// competitionError says that a replica has accepted another forced reconfiguration, and how to proceed.
func competitionError(id int, accepted *reconfig.Change, now time.Time) error {
	complete := fmt.Sprintf("submit the file epochs/%d.json from the directory of r%d with prime change submit before %s",
		accepted.Epoch, id, accepted.Until.Local().Format(time.DateTime))
	if now.After(accepted.Until) {
		complete = fmt.Sprintf("copy cluster.toml from the directory of r%d and start the new replicas (if another "+
			"survivor does not follow, %s)", id, reconfig.CopyRemedy(accepted.Epoch))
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
		return results(&d.Change, &p.next, p.then)
	}
	return p.document != nil && d.Digest() == p.document.Digest()
}

// checkSubmission checks a signed forced reconfiguration against the replicas' current state.
func (p *plan) checkSubmission() error {
	if err := p.checkCompeting(p.next.Epoch, p.removes); err != nil {
		return err
	}
	return p.checkReach()
}

// removes reports whether the change removes or replaces a replica.
func (p *plan) removes(m survey.Member) bool { return !goesOn(m.Replica, p.next) }

// alreadyForced ends the submission of a forced reconfiguration whose result the operator's copy of the configuration
// has, but fewer than f+1 replicas confirm. It sends nothing, for the reason given at excluded.
func (p *plan) alreadyForced() (*Result, error) {
	epoch := p.next.Epoch
	if d := following(p.ctx, &p.next, epoch-1); d != nil && !p.isOwn(d) {
		return nil, errkind.Mark(p.excluded(), ErrConflict)
	}
	if err := p.checkCompeting(p.next.Epoch, p.removes); err != nil {
		return nil, err
	}
	if !slices.ContainsFunc(p.running.Members, p.reached) {
		return nil, unavailable("the local cluster.toml has this change, but no replica that responds does (see " +
			"above); start the survivors that accepted it, and repeat the command")
	}
	var left []string
	for _, m := range p.running.Members {
		if m.State.Config == p.document.Change.Before {
			left = append(left, fmt.Sprintf("r%d has missed the change; submit the change with its own cluster.toml, or %s",
				m.ID, reconfig.CopyRemedy(epoch)))
		}
	}
	p.updateNames()
	return p.result(OutcomeRunning, p.begun(), left...)
}
