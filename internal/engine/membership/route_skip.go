package membership

import (
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/conf/succession"
)

// Peers drop old documents, and new members never had them. All of them keep the rosters, by which a returning replica
// can skip those epochs (docs/spec/succession.md).

// chainLooks is for how many looks a skip waits for a chain that is still downloading, or lacks its witnesses.
const chainLooks = 20

// planSkip plans to enter a later epoch without the changes before it. Signed rosters must lead to that epoch, its
// members must confirm it, and the rosters in between must show that no update that the replica has executed is lost.
func (t *epochTracker) planSkip() *followPlan {
	for _, source := range t.skipSources() {
		skip := t.skipShownBy(source)
		if skip == nil {
			continue
		}
		if !skip.Confirm(func(r config.Replica) succession.Chain { return t.ledgerOf(r, skip.Roster.Epoch) }) {
			continue
		}
		lineage := t.readLineage(source, skip.Roster, &skip.Document.Change.Next)
		lastKept, known := lineage.Kept(t.mayAwaitAdmission())
		plan := &followPlan{route: routeSkip, changes: []*reconfig.Document{skip.Document}, lastKept: lastKept}
		if known && plan.allowedAt(t.self.Progress) {
			return plan
		}
	}
	return nil
}

// skipSources returns the peers that show later changes, but no valid chain to them. A skip is the last resort, so
// there are no sources while the replica may still get the documents.
func (t *epochTracker) skipSources() (sources []Peer) {
	lacking, chainExists := 0, false
	for _, p := range t.others {
		c, chain := t.chainOf(p)
		switch {
		case c == nil:
		case chain != nil:
			chainExists = true
		default:
			lacking++
			if c.count > 0 {
				sources = append(sources, anyKey(p))
			}
		}
	}
	switch {
	case lacking <= t.group.F(): // all of them may be Byzantine
	case (chainExists || t.awaits(AskChain)) && t.looks.stalled < chainLooks:
	case t.self.Replaying: // no skip would be allowed yet
	case len(t.cfg.Changes.After(t.cfg.Cluster.Epoch)) > 0: // a part of a chain is stored already
	default:
		return sources
	}
	return nil
}

// skipShownBy returns a verified, but unconfirmed, skip to the newest epoch in a peer's signed rosters; or nil.
func (t *epochTracker) skipShownBy(source Peer) *succession.Skip {
	c := t.ask(t.rostersQuestion(source))
	if c == nil || len(c.Rosters) == 0 {
		return nil
	}
	epoch := c.Rosters[len(c.Rosters)-1].Epoch
	d := t.ask(Question{Topic: AskNext, To: source, Epoch: epoch - 1}).first(epoch)
	return t.verifySkip(c, d)
}
