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
	if b.attested(reports, func(m Member) bool { return m.State.EndingBy == digest }) {
		return Enacted
	}
	return b.Compare(d, shown)
}

// IdentifyReset is Identify for a reset, given the reports of replicas in later epochs. A key rotation for which
// enough replicas hold pledges can still end an epoch that seemed unable to continue.
func (b Base) IdentifyReset(reports []Member, shown Shown) Fate {
	next := reconfig.AfterReset(*b.Cluster)
	digest := next.Digest()
	if b.attested(reports, func(m Member) bool { return m.State.Config == digest }) {
		return Enacted
	}
	switch ended := shown(b.Cluster, b.Epoch); {
	case ended == nil:
		return Untraced
	case ended.Change.Reset == nil:
		return Superseded
	}
	return Enacted
}

// attested reports whether f+1 replicas, and so a correct one, say something.
func (b Base) attested(reports []Member, says func(Member) bool) bool {
	others := func(m Member) bool { return m.Err != nil || !says(m) }
	return len(slices.DeleteFunc(slices.Clone(reports), others)) > b.F
}
