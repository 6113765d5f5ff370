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
	"sync"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/ops/change"
	"github.com/primebft/prime/internal/ops/etcdconf"
	"github.com/primebft/prime/internal/ops/survey"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/server/node"
	"github.com/primebft/prime/internal/sys/chans"
	"github.com/primebft/prime/internal/sys/errkind"
	"github.com/primebft/prime/internal/sys/figures"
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
	if err := cmp.Or(p.checkQuorum(), etcdconf.CheckForced(p.next, c.Settings)); err != nil {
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
	chosen, err := p.choose(left, p.signers[0], c.From)
	if err != nil {
		return nil, err
	}
	if err := p.checkQuorum(); err != nil { // again, because a survivor reports no doubt while it replays its log
		return nil, err
	}
	form, err := p.formOf(chosen, left)
	if err != nil {
		return nil, err
	}
	p.survivors = losses(p.running.Cluster, left, chosen)
	p.say("%s", strings.Join(p.survivors.lines(), "\n"))
	if err := p.confirm("sign this change and permanently remove the lost replicas?"); err != nil {
		return nil, err
	}
	return c.signForced(p, chosen, form)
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
	sizes, err := p.running.Group()
	if err != nil || !errors.Is(refusal, errLaterEpoch) || len(leaving) == 0 || responding >= sizes.Quorum() ||
		c.DryRun || p.maySign() != nil {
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

// signForced creates and signs the confirmed change, and then writes or submits it.
func (c *Change) signForced(p *plan, chosen change.Selection, form reconfig.Form) (_ *Result, err error) {
	var seed [ed25519.SeedSize]byte
	_, _ = rand.Read(seed[:]) // never fails
	p.document, p.key, err = reconfig.NewForced(reconfig.Change{Cluster: p.running.ID, Epoch: p.next.Epoch,
		Before: p.running.Digest(), Next: p.next, Operators: *p.then,
		Until: c.until(time.Now()), // replicas check this deadline against their clocks, not against ordered time
		Survivors: &reconfig.Survivors{Ordinal: chosen.Ordinal, Digest: chosen.Digest,
			Newest: max(chosen.Ordinal, p.survivors.GivenUpTo), Form: form}}, seed)
	if err != nil {
		return nil, err
	}
	p.next = p.document.Change.Next
	if err := signAll(p.document, p.signers); err != nil {
		return nil, err
	}
	if c.Out != "" {
		return p.writeForced(c.Out)
	}
	return p.submitSurvivors(c.givesUp)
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

// forgetful are those that are left, but have lost what they signed, or the end of their logs. They can decide nothing.
func forgetful(left []*change.Survivor) (ids []int) {
	for _, s := range left {
		if s.State.Doing == node.StateRenewing {
			ids = append(ids, s.ID)
		}
	}
	return ids
}

// choose has every survivor make a checkpoint of what it has executed, and chooses the newest that f+1 of them have;
// or that of one replica, if the operator has named it.
func (p *plan) choose(left []*change.Survivor, key reconfig.Signer, from int) (change.Selection, error) {
	sizes, err := p.running.Group()
	if err != nil {
		return change.Selection{}, err
	}
	appeal, err := key.Appeal(p.running.Cluster)
	if err != nil {
		return change.Selection{}, err
	}
	for limit := time.Now().Add(agreeTime); ; {
		if err := p.seal(sealable(left, from), appeal); err != nil {
			return change.Selection{}, err
		}
		found := change.Candidates(sealable(left, from))
		if len(found) == 1 || time.Now().After(limit) || from != 0 {
			return change.Pick(found, from, sizes.OneCorrect())
		}
		if err := chans.Sleep(p.ctx, statePoll); err != nil {
			return change.Selection{}, p.stopped(err)
		}
	}
}

// sealable omits the survivors whose application waits for a state, if the operator has chosen that of another one.
func sealable(left []*change.Survivor, from int) []*change.Survivor {
	return slices.DeleteFunc(slices.Clone(left), func(s *change.Survivor) bool {
		return from != 0 && s.ID != from && (s.State.AwaitsState || s.State.Doing == node.StateApplicationWaits)
	})
}

// seal asks all survivors at once for their checkpoints, and updates their states.
func (p *plan) seal(left []*change.Survivor, appeal reconfig.Appeal) error {
	errs := make([]error, len(left))
	var all sync.WaitGroup
	for i, s := range left {
		all.Go(func() {
			sealed, err := survey.Ask(p.ctx, s.Replica, sealTimeout,
				func(o *operator.Conn, ctx context.Context) (operator.Sealed, error) { return o.Seal(ctx, appeal) })
			if err != nil && strings.Contains(err.Error(), node.ErrEpochOver.Error()) { // the error has its remedy
				errs[i] = fmt.Errorf("r%d has no state to continue from: %w", s.ID, err)
				return
			} else if err != nil && s.State.Doing == node.StateRenewing && s.State.Executed == 0 {
				errs[i] = fmt.Errorf("r%d has no state to continue from: %w; %s", s.ID, err, survivorRemedy)
				return
			} else if err != nil {
				errs[i] = fmt.Errorf("r%d has no state to continue from: %w; if it is lost too, replace it with "+
					"--replace-replica, or add --remove-replica r%d", s.ID, err, s.ID)
				return
			}
			state, err := survey.Ask(p.ctx, s.Replica, survey.Timeout, (*operator.Conn).State)
			if err == nil && state.Config == s.State.Config {
				state.Executed = min(state.Executed, sealed.Ordinal) // a later ordinal must cause a refusal, not a loss
				s.State, p.running.Members[s.ID-1].State = state, state
			}
			s.Sealed = sealed
			s.State.Executed = max(s.State.Executed, sealed.Ordinal)
		})
	}
	all.Wait()
	return p.stopped(errors.Join(errs...))
}

// losses is what may be missing if survivors go on from a choice.
func losses(running config.Cluster, left []*change.Survivor, chosen change.Selection) *Survivors {
	v := &Survivors{Ordinal: chosen.Ordinal, Vouched: chosen.By, GivenUpBy: []int{},
		Forgetful: append([]int{}, forgetful(left)...)}
	proposed, unconfirmed := uint64(0), len(v.Forgetful)
	for _, s := range left {
		if s.State.Doing == node.StateStarting { // its directory may be an old copy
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
	if g, err := running.Group(); err == nil {
		v.UnknownMore = len(running.Replicas)-len(left)+unconfirmed >= g.Quorum()
	}
	return v
}

// lines tell people.
func (v *Survivors) lines() []string {
	lines := []string{fmt.Sprintf("the next epoch continues after ordinal %d, from the state of %s", v.Ordinal,
		strings.Join(figures.Replicas(v.Vouched), " "))}
	from := v.Ordinal + 1
	if v.GivenUpTo > 0 {
		lines = append(lines, fmt.Sprintf("updates of ordinals %d to %d, which %s executed, will be lost, and clients may "+
			"have received their results; each such replica saves them to given-up.json in its directory and must be restarted",
			from, v.GivenUpTo, strings.Join(figures.Replicas(v.GivenUpBy), " ")))
		from = v.GivenUpTo + 1
	}
	switch {
	case v.UnknownMore && len(v.Forgetful) > 0:
		lines = append(lines, fmt.Sprintf("%s lost the end of the write-ahead log: it is unknown whether ordinals from %d "+
			"on were executed and acknowledged to clients", strings.Join(figures.Replicas(v.Forgetful), " "), from))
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
