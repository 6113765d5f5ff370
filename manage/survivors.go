package manage

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/ops/change"
	"github.com/primebft/prime/internal/ops/etcdconf"
	"github.com/primebft/prime/internal/ops/survey"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/server/node"
	"github.com/primebft/prime/internal/sys/errkind"
)

// sealTimeout is how long a replica has to make a checkpoint.
const sealTimeout = 2 * time.Minute

// Survivors describes what a forced reconfiguration may lose. A change file records only Ordinal and GivenUpTo.
type Survivors struct {
	Ordinal     uint64 // the next epoch continues after this ordinal
	Vouched     []int  // replicas that have the state of Ordinal
	GivenUpTo   uint64 // last ordinal that a survivor executed and that is discarded; 0 if there is none
	GivenUpBy   []int  // survivors that executed ordinals after Ordinal
	UnknownTo   uint64 // last ordinal that the lost replicas may have executed beyond those; 0 if there is none
	UnknownMore bool   // the lost replicas may have executed ordinals that no survivor knows of
	Forgetful   []int  // survivors that lost the end of their write-ahead log
}

func (v *Survivors) clone() *Survivors {
	if v == nil {
		return nil
	}
	c := *v
	c.Vouched, c.GivenUpBy, c.Forgetful = slices.Clone(v.Vouched), slices.Clone(v.GivenUpBy), slices.Clone(v.Forgetful)
	return &c
}

// surviveMake makes a change for a cluster that has lost too many replicas to decide one.
func (c *Change) surviveMake(p *plan) (*Result, error) {
	if c.changesOperators() {
		return nil, errkind.Invalid(errors.New(
			"--survivors: operators cannot be changed in a forced reconfiguration; change them afterwards"))
	}
	responding := p.findOtherEpochs()
	if err := p.checkCompeting(p.running.Epoch+1, c.givesUp); err != nil {
		return nil, c.releaseLeaving(p, err)
	}
	left, edits, err := c.lose(p.running, responding)
	if err != nil {
		return nil, err
	}
	if p.next, err = p.running.Edit(p.withoutRevoked(edits)); err != nil {
		return nil, err
	}
	if err := cmp.Or(p.checkQuorum(), etcdconf.CheckForced(p.next, c.Settings), p.checkUntried()); err != nil {
		return nil, err
	}
	p.then = p.running.Operators
	change.Advance(p.running.Cluster, &p.next)
	p.show()
	if c.DryRun {
		for _, m := range left {
			p.say("r%d has executed up to ordinal %d", m.ID, m.State.Executed)
		}
	}
	if c.Out == "" { // otherwise more survivors may be started before the change is submitted
		if err := p.checkReach(); err != nil {
			return nil, err
		}
	}
	if c.DryRun {
		return p.result(OutcomePlanned, "nothing has changed"), nil
	}
	if err := c.checkSigners(p); err != nil {
		return nil, err
	}
	appeal, err := p.signers[0].Appeal(p.running.Cluster)
	if err != nil {
		return nil, err
	}
	return p.carryOut((&forced{plan: p, own: c, lost: c.givesUp, remaining: left, appeal: appeal,
		question: "sign this change and permanently remove the lost replicas?"}).perform)
}

// checkUntried refuses a forced change that would migrate or convert a database, because a survivor may be unable to
// run a trial. A file is checked again, because another release may have written it.
func (p *plan) checkUntried() error {
	databases := withSchema(change.Staying(p.running.Members, p.next))
	if !p.survives() || !p.needsTrial() || len(databases) == 0 {
		return nil
	}
	return errkind.Invalid(fmt.Errorf("--survivors: r%d has a database, whose migration a forced reconfiguration "+
		"cannot try; create the change without a higher version (application_version, rules), and raise it afterwards",
		databases[0].ID))
}

// releaseLeaving lets survivors of an ended epoch follow one that is already in the next. They would otherwise wait for
// the lost replicas, and the survivors would stay in different epochs. It returns the refusal with its remedies.
func (c *Change) releaseLeaving(p *plan, refusal error) error {
	var leaving []*change.Survivor
	responding := 0
	for _, m := range p.running.Members {
		if m.Err != nil || m.State.Config != p.running.Digest() || c.givesUp(m) {
			continue
		}
		responding++
		if m.State.Doing == node.StateLeaving {
			leaving = append(leaving, &change.Survivor{Member: m})
		}
	}
	stranded := errors.Is(refusal, errLaterEpoch) && len(leaving) > 0 && responding < change.Quorum(p.running.Cluster)
	if !stranded || c.DryRun || p.maySign() != nil {
		return refusal
	}
	appeal, err := p.signers[0].Appeal(p.running.Cluster)
	if err == nil {
		err = p.seal(leaving, appeal)
	}
	if err == nil { // it was not leaving after all
		return refusal
	}
	return fmt.Errorf("%w\nif the refusal stays: %w", err, refusal)
}

// sign creates and signs the confirmed change.
func (f *forced) sign() (_ change.Outcome, err error) {
	var seed [ed25519.SeedSize]byte
	_, _ = rand.Read(seed[:]) // never fails
	c := f.change()
	// Replicas check this deadline against their clocks, not against ordered time.
	c.Until = change.Deadline(time.Now(), f.own.Valid, f.kind, f.own.Out != "")
	c.Survivors = &f.chosen
	if f.document, f.key, err = reconfig.NewForced(c, seed); err != nil {
		return change.Failed, err
	}
	f.next = f.document.Change.Next
	return f.signAndWrite(f.own.Out)
}

// formOf returns the form of the chosen checkpoint. If the running epoch was forced or restored, and has executed
// nothing, that is the form in the change that began it.
func (p *plan) formOf(chosen change.Selection, left []*change.Survivor) (reconfig.Form, error) {
	if chosen.Digest != p.running.Survivors {
		return reconfig.FormOf(p.running.Cluster), nil
	}
	for _, s := range left {
		if d := p.shownBy(s.Member, p.running.Epoch); d != nil && d.Began(p.running.Cluster, *p.running.Operators) {
			return d.Change.Survivors.Form, nil
		}
	}
	return reconfig.Form{}, change.Unavailable("no survivor shows the change that began epoch %d; repeat the command",
		p.running.Epoch)
}

// choose has every survivor make a checkpoint of what it has executed, and chooses the newest that f+1 of them have;
// or that of one replica, if the operator has named it. Unless it is late, it waits until all have the same.
func (f *forced) choose(late bool) (change.Outcome, error) {
	from := f.own.From
	if err := f.seal(sealable(f.remaining, from), f.appeal); err != nil {
		return change.Failed, err
	}
	found := change.Candidates(sealable(f.remaining, from))
	if len(found) > 1 && !late && from == 0 {
		return change.Again, nil
	}
	chosen, err := change.Pick(found, from, f.running.F+1)
	// The quorum is checked again, because a survivor reports no doubt while it replays its log.
	if err := cmp.Or(err, f.checkQuorum()); err != nil {
		return change.Failed, err
	}
	form, err := f.formOf(chosen, f.remaining)
	if err != nil {
		return change.Failed, err
	}
	f.survivors = losses(f.running.Cluster, f.remaining, chosen)
	f.chosen = reconfig.Survivors{Ordinal: chosen.Ordinal, Digest: chosen.Digest,
		Newest: max(chosen.Ordinal, f.survivors.GivenUpTo), Form: form}
	f.say("%s", strings.Join(f.survivors.lines(), "\n"))
	return change.OK, nil
}

// sealable omits the survivors whose application waits for a state, if the operator has chosen that of another one.
func sealable(left []*change.Survivor, from int) []*change.Survivor {
	return slices.DeleteFunc(slices.Clone(left), func(s *change.Survivor) bool {
		return from != 0 && s.ID != from && (s.State.AwaitsState || s.State.Doing == node.StateApplicationWaits)
	})
}

// seal asks all survivors at once for their checkpoints, and updates their states.
func (p *plan) seal(left []*change.Survivor, appeal reconfig.Appeal) error {
	return p.stopped(errors.Join(askEach(left, func(s *change.Survivor) (err error) {
		s.Sealed, err = survey.Ask(p.ctx, s.Replica, sealTimeout,
			func(o *operator.Conn, ctx context.Context) (operator.Sealed, error) { return o.Seal(ctx, appeal) })
		if err != nil {
			return fmt.Errorf("r%d has no state to continue from: %w%s", s.ID, err, sealRemedy(s, err))
		}
		state, err := survey.Ask(p.ctx, s.Replica, survey.Timeout, (*operator.Conn).State)
		if err == nil && state.Config == s.State.Config {
			s.State = state
			s.State.Executed = min(state.Executed, s.Sealed.Ordinal) // a later ordinal must cause a refusal, not a loss
			p.running.Members[s.ID-1].State = s.State
		}
		s.State.Executed = max(s.State.Executed, s.Sealed.Ordinal)
		return nil
	})...))
}

func sealRemedy(s *change.Survivor, err error) string {
	switch {
	case strings.Contains(err.Error(), node.ErrEpochOver.Error()): // the error has its remedy
		return ""
	case s.State.Doing == node.StateRenewing && s.State.Executed == 0:
		return "; " + survivorRemedy
	}
	return fmt.Sprintf("; if it is lost too, replace it with --replace-replica, or add --remove-replica r%d", s.ID)
}

// losses is what may be missing if survivors go on from a choice.
func losses(running config.Cluster, left []*change.Survivor, chosen change.Selection) *Survivors {
	v := &Survivors{Ordinal: chosen.Ordinal, Vouched: chosen.By, GivenUpBy: []int{}, Forgetful: []int{}}
	proposed, unconfirmed := uint64(0), 0
	for _, s := range left {
		switch s.State.Doing {
		case node.StateRenewing: // it has lost its votes, or the end of its log
			v.Forgetful = append(v.Forgetful, s.ID)
			unconfirmed++
		case node.StateStarting: // its directory may be an old copy
			unconfirmed++
		}
		proposed = max(proposed, s.State.Proposed)
		if s.State.Executed > chosen.Ordinal {
			v.GivenUpTo = max(v.GivenUpTo, s.State.Executed)
			v.GivenUpBy = append(v.GivenUpBy, s.ID)
		}
	}
	if proposed > max(chosen.Ordinal, v.GivenUpTo) {
		v.UnknownTo = proposed
	}
	// Whatever was ordered, a quorum has seen. If the lost ones were one, no survivor need have been among them.
	v.UnknownMore = len(running.Replicas)-len(left)+unconfirmed >= change.Quorum(running)
	return v
}

// lines tell people.
func (v *Survivors) lines() []string {
	lines := []string{fmt.Sprintf("the next epoch continues after ordinal %d, from the state of %s", v.Ordinal,
		names(v.Vouched))}
	from := v.Ordinal + 1
	if v.GivenUpTo > 0 {
		lines = append(lines, fmt.Sprintf("updates of ordinals %d to %d, which %s executed, will be lost, and clients may "+
			"have received their results; each such replica saves them to given-up.json in its directory and must be restarted",
			from, v.GivenUpTo, names(v.GivenUpBy)))
		from = v.GivenUpTo + 1
	}
	switch {
	case v.UnknownMore && len(v.Forgetful) > 0:
		lines = append(lines, fmt.Sprintf("%s lost the end of the write-ahead log: it is unknown whether ordinals from %d "+
			"on were executed and acknowledged to clients", names(v.Forgetful), from))
	case v.UnknownMore:
		lines = append(lines, fmt.Sprintf(
			"the lost replicas may have executed ordinals from %d on without the survivors' knowledge", from))
	case v.UnknownTo > 0:
		lines = append(lines, fmt.Sprintf("the lost replicas may have executed ordinals %d to %d, but no later ones",
			from, v.UnknownTo))
	case v.GivenUpTo == 0:
		lines = append(lines, "no executed update is missing, as far as the survivors know")
	}
	return lines
}
