package receipt

import (
	"cmp"
	"crypto/ed25519"
	"errors"
	"fmt"
	"slices"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/conf/succession"
)

// Basis is the reason why a verifier trusts a configuration.
type Basis string

// The ways from a Trust to a configuration.
const (
	// Trusted means that the Trust contains the configuration, or one of its changes names it.
	Trusted Basis = "trusted"
	// Forward means that the configuration is later than the Trust. Either signatures prove that its epoch began, or
	// signed changes lead to it and the receipt's signers would suffice even if those were abandoned.
	Forward Basis = "forward"
	// Backward means that the configuration is earlier than the Trust, and each change in between names its predecessor
	// and is signed by the trusted operators, or by the replicas whose keys it changes.
	Backward Basis = "backward"
)

// derived is an epoch that follows from a Trust.
type derived struct {
	succession.Candidate
	basis Basis
}

// lineage is the epochs that follow from a Trust, with the help of the evidence in a receipt.
type lineage struct {
	epochs []derived // ascending; an epoch can appear more than once
	// begun are the rosters after changes that are known to have taken effect, and doubtful those after changes that
	// the backward derivation uses without such proof.
	begun, doubtful []succession.Roster
	// newest is the latest trusted epoch, and anchor that from which later ones are derived. They differ if the Trust
	// has only the roster of the former.
	newest succession.Roster
	anchor uint32
	// Why there are no earlier epochs, and no later ones.
	noEarlier, noLater error

	shown map[uint32][]*reconfig.Document // by the epoch that they begin
	named map[[32]byte]*config.Cluster    // all configurations at hand, by digest
}

// newLineage derives the epochs from that of a receipt on.
func newLineage(t *Trust, r *Receipt) (*lineage, error) {
	operators, err := t.operators()
	if err != nil {
		return nil, fmt.Errorf("the trusted operators: %w", err)
	}
	l := &lineage{shown: map[uint32][]*reconfig.Document{}, named: map[[32]byte]*config.Cluster{}}
	trusted, shown := evidenceOf(t.Changes, true), evidenceOf(r.Changes, false)
	if r.Configuration != nil {
		l.named[r.Configuration.Digest()] = r.Configuration
	}
	for _, c := range r.Changes {
		if c.before != nil {
			l.named[c.before.Digest()] = c.before
		}
	}
	for _, d := range shown.Changes {
		l.shown[d.Change.Epoch] = append(l.shown[d.Change.Epoch], d)
		l.named[d.Change.Next.Digest()] = &d.Change.Next
	}
	l.add(succession.Trusted(succession.RosterOf(&t.Cluster)), Trusted)
	known, newestOperators := []*config.Cluster{&t.Cluster}, operators
	slices.SortFunc(trusted.Changes, func(a, b *reconfig.Document) int { return byEpoch(&a.Change.Next, &b.Change.Next) })
	for _, d := range trusted.Changes {
		c := &d.Change
		if c.Cluster != t.Cluster.ID {
			return nil, fmt.Errorf("the trusted change to epoch %d is of another cluster than the trusted configuration",
				c.Epoch)
		}
		l.add(succession.Trusted(succession.RosterAfter(d)), Trusted)
		known = append(known, &c.Next)
		if before := l.named[c.Before]; before != nil {
			l.add(succession.Trusted(succession.RosterOf(before)), Trusted)
			known = append(known, before)
		}
		if c.Epoch > t.Cluster.Epoch && len(c.Operators.Keys) > 0 {
			newestOperators = &c.Operators
		}
	}
	for _, s := range trusted.Rosters {
		if s.Cluster == t.Cluster.ID {
			l.add(succession.Trusted(s.Roster), Trusted)
		}
	}
	l.newest = slices.MaxFunc(l.epochs, func(a, b derived) int { return cmp.Compare(a.Epoch, b.Epoch) }).Roster
	l.backward(slices.MinFunc(known, byEpoch), r.Epoch, operators)
	l.forward(slices.MaxFunc(known, byEpoch), shown, newestOperators)
	slices.SortStableFunc(l.epochs, func(a, b derived) int { return cmp.Compare(a.Epoch, b.Epoch) })
	return l, nil
}

func byEpoch(a, b *config.Cluster) int { return cmp.Compare(a.Epoch, b.Epoch) }

func (l *lineage) add(c succession.Candidate, basis Basis) {
	if l.epochs = append(l.epochs, derived{c, basis}); c.Standing == succession.Proven {
		l.begun = append(l.begun, c.Roster)
	}
}

// current returns how many of an epoch's signers have their keys in the newest trusted epoch, and that epoch. More than
// its f exclude a forgery with retired keys. An epoch that is derived from the newest one takes its place.
func (l *lineage) current(c *derived, signers []int) (count int, in succession.Roster) {
	if c.basis == Forward && l.anchor == l.newest.Epoch {
		return len(signers), c.Roster
	}
	for _, id := range signers {
		if l.newest.ID(c.Keys[id-1]) != 0 {
			count++
		}
	}
	return count, l.newest
}

func untrusted(epoch uint32, why error) error {
	return fmt.Errorf("the change to epoch %d is not trusted: %s", epoch, line(why))
}

// forward adds the epochs after the newest trusted configuration, whose operators are given.
func (l *lineage) forward(from *config.Cluster, shown succession.Evidence, operators *reconfig.Operators) {
	later, stop := shown.Candidates(from, operators)
	last := from.Epoch
	l.anchor = from.Epoch
	for _, c := range later {
		l.add(c, Forward)
		last = c.Epoch
	}
	l.noLater = untrusted(last+1, stop)
}

// backward goes from the oldest trusted configuration down to an epoch, as far as changes lead.
func (l *lineage) backward(at *config.Cluster, epoch uint32, operators *reconfig.Operators) {
	// Unless its result names it, a rotation can claim to follow an abandoned forced change with the same members.
	for exact := true; at.Epoch > max(epoch, 1); {
		d, err := l.changeTo(at, operators)
		if err != nil {
			l.noEarlier = err
			return
		}
		if exact || d.Change.Reset != nil {
			l.begun = append(l.begun, succession.RosterAfter(d))
		} else {
			l.doubtful = append(l.doubtful, succession.RosterAfter(d))
		}
		at, exact = l.named[d.Change.Before], d.Change.Renewal == nil || exact && d.Change.NamedByNext()
		l.add(succession.Trusted(succession.RosterOf(at)), Backward)
	}
}

// changeTo returns the first change shown that began the epoch of a configuration.
func (l *lineage) changeTo(at *config.Cluster, operators *reconfig.Operators) (*reconfig.Document, error) {
	why := fmt.Errorf("the change to epoch %d is missing", at.Epoch)
	for _, d := range l.shown[at.Epoch] {
		err := l.began(d, at, operators)
		if err == nil {
			return d, nil
		}
		why = untrusted(at.Epoch, err)
	}
	return nil, why
}

// began demands that a change leads to a configuration, and that what it says was before can be believed. The digests
// alone do not show that: a configuration does not name the change that began it, so anybody can write one that leads
// there from keys of his own.
func (l *lineage) began(d *reconfig.Document, at *config.Cluster, operators *reconfig.Operators) error {
	c := &d.Change
	before := l.named[c.Before]
	switch {
	case c.Next.Digest() != at.Digest():
		return errors.New("it leads to another configuration")
	case before == nil || before.ID != at.ID || before.Epoch+1 != at.Epoch:
		return fmt.Errorf("the previous configuration is missing; the change to epoch %d contains it", at.Epoch-1)
	case c.Renewal != nil: // it concerns the key of one replica, which has signed; the operators may be former ones
		return succession.Permits(before, nil, d)
	case c.Reset != nil || operators == nil:
		return succession.Permits(before, operators, d)
	}
	trusted := countSigners(operators.Keys, d.Signers())
	if trusted < operators.Quorum {
		return fmt.Errorf("%d of the trusted operators have signed it, %d required: if the operators were different then, "+
			"trust a replica's data directory, or the files of epoch %d", trusted, operators.Quorum, before.Epoch)
	}
	return nil
}

// countSigners returns how many of the keys are among the signers.
func countSigners(keys, signers []ed25519.PublicKey) (count int) {
	for _, key := range keys {
		if slices.ContainsFunc(signers, func(signer ed25519.PublicKey) bool { return signer.Equal(key) }) {
			count++
		}
	}
	return count
}

// lacks says why a configuration is not among those that are believed.
func (l *lineage) lacks(epoch uint32) error {
	switch {
	case epoch < l.epochs[0].Epoch && l.noEarlier != nil:
		return l.noEarlier
	case epoch > l.epochs[len(l.epochs)-1].Epoch:
		return l.noLater
	case !slices.ContainsFunc(l.epochs, func(c derived) bool { return c.Epoch == epoch }):
		return fmt.Errorf("the roster and the change of epoch %d are missing", epoch)
	}
	return fmt.Errorf("the receipt's configuration of epoch %d differs from the one that follows from the trusted "+
		"configuration", epoch)
}

// firstUndoing returns the first epoch whose change discarded the update of a receipt; nil if there is none.
func firstUndoing(epochs []succession.Roster, r *Receipt) (first *succession.Roster) {
	for i := range epochs {
		if e := &epochs[i]; e.Undoes(r.Epoch, r.Ordinal) && (first == nil || e.Epoch < first.Epoch) {
			first = e
		}
	}
	return first
}
