package succession

import (
	"cmp"
	"crypto/ed25519"
	"errors"
	"maps"
	"slices"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/proto/group"
)

// The verifier of a receipt or backup cannot ask witnesses. Unless the file proves that an epoch began, its signers
// must therefore be the witnesses themselves (docs/spec/receipt-format.md).

// Standing says what is known of an epoch.
type Standing uint8

// The standings, from the strongest to the weakest.
const (
	Proven    Standing = iota // it began
	Permitted                 // valid documents lead to it from a proven epoch, but one may have been abandoned
	Unguarded                 // likewise, and one is forced or lowers f, so faulty replicas can mislead its new members
)

// Candidate is an epoch whose members may have signed a receipt or backup.
type Candidate struct {
	Roster
	Standing Standing

	witnesses group.Set // the members that count for the last proven epoch
	provenF   int       // f of that epoch
	largestF  int       // since that epoch
}

// Trusted returns the candidate of an epoch that is known to have begun.
func Trusted(r Roster) Candidate {
	c := Candidate{Roster: r, provenF: r.F, largestF: r.F}
	for i := range r.Keys {
		c.witnesses = c.witnesses.With(group.ID(i + 1))
	}
	return c
}

// Accepts reports whether a statement has a correct signer. signed is called once for each member, in order.
func (c *Candidate) Accepts(signed func(id int, key ed25519.PublicKey) bool) bool {
	signers, witnesses := 0, 0
	for i, key := range c.Keys {
		if !signed(i+1, key) {
			continue
		}
		if signers++; c.witnesses.Has(group.ID(i + 1)) {
			witnesses++
		}
	}
	return signers > c.largestF && witnesses > c.provenF
}

// Undoes reports whether the change that began the epoch discarded an ordinal of an earlier one.
func (r Roster) Undoes(epoch uint32, ordinal uint64) bool {
	return r.Epoch > epoch && (r.Kind == Reset || r.Kind == Forced && r.Rollback < ordinal)
}

func (r Roster) rollsBack() bool { return r.Kind == Reset || r.Kind == Forced }

// ErrUnproven means that evidence shows a rollback without proving it.
var ErrUnproven = errors.New("not proven to have taken effect")

// errNoOperators means that a change cannot be verified, because the verifier knows no operators.
var errNoOperators = errors.New("it must be signed by operators, and no operators are trusted: put the cluster's " +
	reconfig.OperatorsFile + " beside the trusted " + config.ClusterFile)

// Permits checks that a change is signed by the keys that may end an epoch. operators is nil if they are not known.
func Permits(running *config.Cluster, operators *reconfig.Operators, d *reconfig.Document) error {
	switch {
	case operators != nil:
		return d.Check(*running, *operators)
	case d.ByOperators():
		return errNoOperators
	}
	_, err := reconfig.FollowUnsigned(*running, []*reconfig.Document{d})
	return err
}

// position is an epoch that a walk has reached.
type position struct {
	Candidate
	cluster   *config.Cluster     // nil if only the roster is known
	operators *reconfig.Operators // the newest known; may be nil
}

// walk follows evidence from an anchor. It compares each roster and document with two positions, so its cost is linear.
type walk struct{ proven, last position }

// Candidates returns the epochs after a trusted one to which the evidence leads, ascending. operators are those of the
// anchor, or nil. stop is never nil, and says why the change after the last epoch is not trusted.
func (e Evidence) Candidates(anchor *config.Cluster, operators *reconfig.Operators) (all []Candidate, stop error) {
	start := position{Trusted(RosterOf(anchor)), anchor, operators}
	w, shown := walk{start, start}, e.byEpoch(anchor)
	stop = errNoChange
	for _, epoch := range slices.Sorted(maps.Keys(shown)) {
		next, err := w.step(shown[epoch])
		if err != nil {
			if epoch == w.last.Epoch+1 {
				stop = err
			}
			continue
		}
		if w.last = next; next.Standing == Proven {
			w.proven = next
		}
		all, stop = append(all, next.Candidate), errNoChange
	}
	return all, stop
}

var errNoChange = errors.New("it is missing, and no signed roster replaces it")

// byEpoch groups the evidence about the later epochs of the anchor's cluster.
func (e Evidence) byEpoch(anchor *config.Cluster) map[uint32]*Evidence {
	shown := map[uint32]*Evidence{}
	of := func(cluster [32]byte, epoch uint32) *Evidence {
		if cluster != anchor.ID || epoch <= anchor.Epoch {
			return new(Evidence) // discarded
		}
		shown[epoch] = cmp.Or(shown[epoch], new(Evidence))
		return shown[epoch]
	}
	for _, s := range e.Rosters {
		some := of(s.Cluster, s.Epoch)
		some.Rosters = append(some.Rosters, s)
	}
	for _, d := range e.Changes {
		some := of(d.Change.Cluster, d.Change.Epoch)
		some.Changes = append(some.Changes, d)
	}
	return shown
}

// step returns the position for which the evidence about one epoch is strongest.
func (w *walk) step(shown *Evidence) (position, error) {
	for _, d := range shown.Changes {
		if o := w.proven.operators; d.Completed() && o != nil && d.CheckSigned(*o) == nil {
			return position{Trusted(RosterAfter(d)), &d.Change.Next, o}, nil
		}
	}
	for _, rollback := range []bool{true, false} { // a forced change overrides one that the lost replicas had decided
		for _, s := range shown.Rosters {
			if s.rollsBack() == rollback && w.proves(s) {
				return w.enter(s.Roster, shown.Changes), nil
			}
		}
	}
	var best position
	err := errNoChange
	for _, d := range shown.Changes {
		if w.last.cluster == nil {
			return best, errors.New("it has no signed roster, and the preceding change is missing")
		}
		if err = Permits(w.last.cluster, w.last.operators, d); err != nil {
			continue
		}
		if next := w.after(d); best.cluster == nil || next.Standing < best.Standing {
			best = next
		}
	}
	if best.cluster == nil {
		return best, err
	}
	return best, nil
}

// proves reports whether a correct replica has signed a roster. Documents bridge the epochs that lack signatures.
func (w *walk) proves(s Signed) bool {
	if _, err := w.proven.Next(s); err == nil {
		return true
	}
	return w.last.Standing != Proven && w.last.Accepts(func(_ int, key ed25519.PublicKey) bool {
		i := slices.IndexFunc(s.Signatures, func(one Signature) bool { return one.Key == [32]byte(key) })
		return i >= 0 && s.Signatures[i].valid(s.statement())
	})
}

// enter returns the position of a proven roster, with the configuration and operators of the document that it names.
func (w *walk) enter(r Roster, changes []*reconfig.Document) position {
	p := position{Candidate: Trusted(r), operators: w.proven.operators}
	for _, d := range changes {
		if !RosterAfter(d).Equal(r) {
			continue
		}
		// The roster of a rollback has no digest of the document, so it says nothing about the operators.
		if p.cluster = &d.Change.Next; !r.rollsBack() && len(d.Change.Operators.Keys) > 0 {
			p.operators = &d.Change.Operators
		}
	}
	return p
}

// after returns the position to which a permitted change leads.
func (w *walk) after(d *reconfig.Document) position {
	p, r := &w.last, RosterAfter(d)
	next := position{Trusted(r), &d.Change.Next, p.operators}
	if r.Kind == Reset && p.resigned(d) {
		next.operators = w.proven.operators
		return next
	}
	if d.ByOperators() { // a replica's signature on a rotation says nothing about the operators
		next.operators = &d.Change.Operators
	}
	next.Standing, next.provenF, next.largestF = max(p.Standing, Permitted), p.provenF, max(p.largestF, r.F)
	if r.Kind == Forced || r.F < p.largestF {
		next.Standing = Unguarded
	}
	// Receipts of releases without rosters can be signed by added members, and must remain valid.
	addedCount := next.Standing == Permitted && !feature.ProvenMembers.In(next.cluster.Rules)
	for _, m := range WitnessesOf(p.cluster, d).members {
		if m.inAnchor == nil && !addedCount || m.inAnchor != nil && !p.witnesses.Has(group.ID(m.inAnchor.ID)) {
			next.witnesses = next.witnesses.Without(group.ID(m.ID))
		}
	}
	return next
}

// resigned reports whether a correct replica has resigned for a valid reset. A resignation names the configuration, so
// that one began, and its quorum makes the reset final.
func (p *position) resigned(d *reconfig.Document) bool {
	roll, err := reconfig.NewRoll(*p.cluster, reconfig.Operators{})
	if err != nil {
		return false
	}
	roll.Hear(d.Notice())
	return p.Accepts(func(id int, _ ed25519.PublicKey) bool { return roll.Resigned(id) })
}
