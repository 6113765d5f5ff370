package membership

import (
	"errors"
	"io/fs"
	"slices"
)

// The two routes in this file lead to the epoch directly after the replica's own.

// planRelease plans to enter the next epoch without waiting for the peers, which operators have declared lost (see
// Member.Release). The replica must have finished its epoch, and have been isolated for a long time.
func (t *epochTracker) planRelease() *followPlan {
	ending := &t.self.Ending
	if !ending.Abandoned(t.looks.isolated) || !t.self.HasLast {
		return nil
	}
	d := t.cfg.Changes.Find(ending.Change)
	if d == nil || !t.cfg.IsMember(&d.Change.Next) {
		return nil
	}
	return planFor(routeRelease, d)
}

// planNext plans to follow the change that f+1 peers name as the end of the epoch. They must still have the keys that
// the replica knows. If the replica cannot finish the epoch, peers that have finished it but not left it count too.
func (t *epochTracker) planNext(cannotFinish bool) *followPlan {
	names := func(p Peer) ([32]byte, bool) {
		change, _, ok := t.endAccordingTo(p, cannotFinish)
		return change, ok
	}
	agreed, ok := agree(t.observer, &t.cfg.Cluster, names)
	if !ok {
		return nil
	}
	var copies []*claim // they can differ in their signatures and completions, which the digest does not cover
	for _, p := range t.others {
		if change, c, _ := t.endAccordingTo(p, cannotFinish); c != nil && change == agreed {
			copies = append(copies, c)
		}
	}
	refused := func(c *claim) bool { return !planFor(routeNext, c.Changes[0]).allowedAt(t.self.Progress) }
	for _, c := range copies {
		if !t.authorized(c) || refused(c) {
			continue
		}
		if chain := t.verifyChain(c); chain != nil {
			return planFor(routeNext, chain.changes[0])
		}
		// Without its operators' keys, the replica can only compare the copies.
		return planFor(routeNext, t.bestCopy(slices.DeleteFunc(copies, refused)))
	}
	return nil
}

// endAccordingTo returns the digest of the change by which a peer has left the epoch, or, with orFinished, by which it
// is about to. shown is the peer's copy of that change, and nil until it arrives.
func (t *epochTracker) endAccordingTo(p Peer, orFinished bool) (change [32]byte, shown *claim, ok bool) {
	epoch := t.cfg.Cluster.Epoch
	c := t.ask(Question{Topic: AskNext, To: p, Epoch: epoch})
	if c.first(epoch+1) != nil {
		return c.digest, c, true
	}
	if !orFinished {
		return change, nil, false
	}
	r := t.report(p)
	if r == nil || r.Epoch != epoch || r.Over == (Digest{}) {
		return change, nil, false
	}
	return r.Over, t.find(p, r.Over), true
}

// authorized reports whether the replica accepts a copy of the change that f+1 peers name. Their word does not suffice,
// because an attacker can collect the keys of an ended epoch over time. So the change must be valid, and a forced one
// must have witnesses too.
func (t *epochTracker) authorized(c *claim) bool {
	d := c.Changes[0]
	if _, err := t.cfg.Operators(); errors.Is(err, fs.ErrNotExist) && d.Change.Renewal == nil && d.Change.Reset == nil {
		return true // a replica without operators' keys has only its peers' word
	}
	return t.verifyChain(c) != nil && (!isForced(d) || t.witnessed(d))
}
