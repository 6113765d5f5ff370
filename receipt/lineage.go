package receipt

import (
	"cmp"
	"crypto/ed25519"
	"errors"
	"fmt"
	"slices"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
)

// Basis is the reason why a verifier trusts a configuration.
type Basis string

// The ways from a Trust to a configuration.
const (
	// Trusted means that the Trust contains the configuration, or one of its changes names it.
	Trusted Basis = "trusted"
	// Forward means that the configuration is later than the Trust, and each change in between is signed by keys that
	// the preceding configuration authorizes. This does not prove that the cluster adopted the changes.
	Forward Basis = "forward"
	// Backward means that the configuration is earlier than the Trust, and each change in between names its predecessor
	// and is signed by the trusted operators, or by the replicas whose keys it changes.
	Backward Basis = "backward"
)

// believed is a configuration, and why.
type believed struct {
	*config.Cluster
	basis Basis
}

// lineage is the configurations that follow from a Trust, with the help of what anybody has shown.
type lineage struct {
	epochs  []believed           // ascending
	changes []*reconfig.Document // that began some of them
	// Why there are no earlier ones, and no later ones.
	noEarlier, noLater error

	shown map[uint32][]*reconfig.Document // by the epoch that they begin
	named map[[32]byte]*config.Cluster    // all configurations at hand, by digest
}

// newLineage finds what can be believed of the epochs from that of a receipt on.
func newLineage(t *Trust, r *Receipt) (*lineage, error) {
	operators, err := t.operators()
	if err != nil {
		return nil, fmt.Errorf("the trusted operators: %w", err)
	}
	l := &lineage{epochs: []believed{{&t.Cluster, Trusted}}, changes: documents(t.Changes),
		shown: map[uint32][]*reconfig.Document{}, named: map[[32]byte]*config.Cluster{}}
	if r.Configuration != nil {
		l.named[r.Configuration.Digest()] = r.Configuration
	}
	for _, d := range documents(r.Changes) {
		l.shown[d.Change.Epoch] = append(l.shown[d.Change.Epoch], d)
		l.named[d.Change.Next.Digest()] = &d.Change.Next
	}
	slices.SortFunc(l.changes, byEpoch)
	newest := operators
	for _, d := range l.changes {
		c := &d.Change
		if c.Cluster != t.Cluster.ID {
			return nil, fmt.Errorf("the trusted change to epoch %d is of another cluster than the trusted configuration",
				c.Epoch)
		}
		l.epochs = append(l.epochs, believed{&c.Next, Trusted})
		if before := l.named[c.Before]; before != nil {
			l.epochs = append(l.epochs, believed{before, Trusted})
		}
		if c.Epoch > t.Cluster.Epoch && len(c.Operators.Keys) > 0 {
			newest = &c.Operators
		}
	}
	slices.SortStableFunc(l.epochs, func(a, b believed) int { return cmp.Compare(a.Epoch, b.Epoch) })
	l.backward(r.Epoch, operators)
	l.forward(newest)
	slices.SortFunc(l.changes, byEpoch)
	return l, nil
}

func byEpoch(a, b *reconfig.Document) int { return cmp.Compare(a.Change.Epoch, b.Change.Epoch) }

// step takes the first of the changes shown for an epoch that passes a check; otherwise it says why there is none.
func (l *lineage) step(epoch uint32, check func(*reconfig.Document) error) (*reconfig.Document, error) {
	why := errors.New("is missing")
	for _, d := range l.shown[epoch] {
		err := check(d)
		if err == nil {
			l.changes = append(l.changes, d)
			return d, nil
		}
		why = fmt.Errorf("is not trusted: %s", line(err))
	}
	return nil, fmt.Errorf("the change to epoch %d %w", epoch, why)
}

// forward follows changes from the newest configuration, whose operators are given, as far as they go.
func (l *lineage) forward(operators *reconfig.Operators) {
	for {
		at := l.epochs[len(l.epochs)-1].Cluster
		d, err := l.step(at.Epoch+1, func(d *reconfig.Document) error { return follows(d, at, operators) })
		if err != nil {
			l.noLater = err
			return
		}
		l.epochs = append(l.epochs, believed{&d.Change.Next, Forward})
		if byOperators(d) { // a replica's signature under a renewal says nothing of who they are
			operators = &d.Change.Operators
		}
	}
}

// backward goes from the oldest configuration down to an epoch, as far as changes lead.
func (l *lineage) backward(epoch uint32, operators *reconfig.Operators) {
	slices.Reverse(l.epochs)
	defer func() { slices.Reverse(l.epochs) }()
	for at := l.epochs[len(l.epochs)-1].Cluster; at.Epoch > max(epoch, 1); {
		d, err := l.step(at.Epoch, func(d *reconfig.Document) error { return l.began(d, at, operators) })
		if err != nil {
			l.noEarlier = err
			return
		}
		at = l.named[d.Change.Before]
		l.epochs = append(l.epochs, believed{at, Backward})
	}
}

var errNoOperators = errors.New("it must be signed by operators, and no operators are trusted: put the cluster's " +
	reconfig.OperatorsFile + " beside the trusted " + config.ClusterFile)

// byOperators reports whether a change is one that operators make.
func byOperators(d *reconfig.Document) bool { return d.Change.Renewal == nil && d.Change.Reset == nil }

// follows demands that a change is signed by those who may end an epoch. operators is nil if they are not known.
func follows(d *reconfig.Document, running *config.Cluster, operators *reconfig.Operators) error {
	switch {
	case operators != nil:
		return d.Check(*running, *operators)
	case byOperators(d):
		return errNoOperators
	}
	_, err := reconfig.FollowUnsigned(*running, []*reconfig.Document{d})
	return err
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
		return follows(d, before, nil)
	case c.Reset != nil || operators == nil:
		return follows(d, before, operators)
	}
	signers, trusted := d.Signers(), 0
	for _, key := range operators.Keys {
		if slices.ContainsFunc(signers, func(signer ed25519.PublicKey) bool { return signer.Equal(key) }) {
			trusted++
		}
	}
	if trusted < operators.Quorum {
		return fmt.Errorf("%d of the trusted operators have signed it, %d required: if the operators were different then, "+
			"trust a replica's data directory, or the files of epoch %d", trusted, operators.Quorum, before.Epoch)
	}
	return nil
}

// lacks says why a configuration is not among those that are believed.
func (l *lineage) lacks(epoch uint32) error {
	switch {
	case epoch < l.epochs[0].Epoch && l.noEarlier != nil:
		return l.noEarlier
	case epoch > l.epochs[len(l.epochs)-1].Epoch:
		return l.noLater
	}
	return fmt.Errorf("the receipt's configuration of epoch %d differs from the one that follows from the trusted "+
		"configuration", epoch)
}

// undone is the first change by which the cluster has given up the update of a receipt; nil if none is known.
func (l *lineage) undone(r *Receipt) *reconfig.Change {
	for _, d := range l.changes {
		c := &d.Change
		if c.Epoch > r.Epoch && (c.Reset != nil || c.Survivors != nil && c.Survivors.Ordinal < r.Ordinal) {
			return c
		}
	}
	return nil
}
