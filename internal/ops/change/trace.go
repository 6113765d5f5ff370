package change

import (
	"slices"

	"github.com/primebft/prime/internal/conf/reconfig"
)

// Trace returns the outcome of Tracing: whether a failed attempt to commit d has succeeded after all, or has lost
// against another change. now is the running epoch, or nil if too few replicas agree on one.
func (b Base) Trace(d *reconfig.Document, now *Base, shown Shown) Outcome {
	if now != nil && now.Epoch <= b.Epoch {
		return Failed
	}
	fate := b.Compare(d, shown)
	if fate == Untraced && now != nil {
		fate = now.Fate(d, shown)
	}
	switch {
	case fate == Untraced:
		return Failed
	case fate == Undecided, fate == Superseded:
		return Overtaken
	case now != nil && now.Epoch > d.Change.Epoch: // the next epoch has ended too, so a quorum has run it
		return InEffect
	}
	return OK
}

// Identify returns Enacted if f+1 reports name d as the change that ends the epoch. Otherwise it calls Compare.
func (b Base) Identify(d *reconfig.Document, reports []Member, shown Shown) Fate {
	digest := d.Digest()
	others := func(m Member) bool { return m.Err != nil || m.State.EndingBy != digest }
	if len(slices.DeleteFunc(slices.Clone(reports), others)) > b.F {
		return Enacted
	}
	return b.Compare(d, shown)
}
