package change

import (
	"bytes"
	"slices"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
)

// Of several changes for one epoch, only the first that is ordered takes effect. The others can fail at any step, so a
// call asks which change has begun the next epoch, instead of interpreting the error.

// Fate is what later epochs have made of a signed ordinary change. After a conflict the operator creates the change
// again, and a second removal would remove another replica. So Superseded needs evidence.
type Fate uint8

// The fates.
const (
	Undecided  Fate = iota // no later epoch rules it out
	Current                // the cluster has its configuration and operators, except for key rotations
	Enacted                // it, or a change with the same result, began an epoch
	Superseded             // another change was committed first
	Untraced               // too few replicas have the history
)

// Shown returns the change that ended an epoch according to f+1 replicas of a cluster, or nil.
type Shown func(asked *config.Cluster, epoch uint32) *reconfig.Document

// Compare finds out which change has ended the epoch that d is based on. It returns Enacted, Superseded or Untraced.
func (b Base) Compare(d *reconfig.Document, shown Shown) Fate {
	// Replicas may have moved to the addresses in the change. Its f and its new members must not confirm it.
	moved := config.Cluster{F: b.F, Replicas: slices.DeleteFunc(slices.Clone(d.Change.Next.Replicas),
		func(r config.Replica) bool { return !Stays(r, *b.Cluster) })}
	for _, cluster := range []*config.Cluster{b.Cluster, &moved} {
		switch ended := shown(cluster, b.Epoch); {
		case ended == nil:
		case Results(&d.Change, &ended.Change.Next, &ended.Change.Operators):
			return Enacted
		default:
			return Superseded
		}
	}
	return Untraced
}

// Fate finds out what has become of a change that may be based on an earlier epoch.
func (b Base) Fate(d *reconfig.Document, shown Shown) Fate {
	change := &d.Original().Change
	switch {
	case b.Epoch < d.Change.Epoch || d.CanRebase(b.Cluster):
		return Undecided
	case LeadsTo(change, b.Cluster, b.Operators):
		return Current
	}
	for epoch := change.Epoch; epoch <= b.Epoch; epoch++ {
		switch began := shown(b.Cluster, epoch-1); {
		case began == nil:
			return Untraced
		case !began.ByOperators() && change.Series != [32]byte{}:
		case LeadsTo(change, &began.Change.Next, &began.Change.Operators):
			return Enacted
		default:
			return Superseded
		}
	}
	return Superseded
}

// Results reports whether a change results in exactly this configuration and these operators. The configuration's
// digest cannot tell, because it covers neither addresses nor operators.
func Results(change *reconfig.Change, c *config.Cluster, operators *reconfig.Operators) bool {
	return bytes.Equal(change.Next.Encode(), c.Encode()) && SameOperators(&change.Operators, operators)
}

// LeadsTo is like Results, but ignores key rotations.
func LeadsTo(change *reconfig.Change, c *config.Cluster, operators *reconfig.Operators) bool {
	return reconfig.EqualExceptRotations(change.Next, *c) && SameOperators(&change.Operators, operators)
}

// SameOperators reports whether both lists exist and are equal.
func SameOperators(a, b *reconfig.Operators) bool {
	return a != nil && b != nil && bytes.Equal(a.Encode(), b.Encode())
}
