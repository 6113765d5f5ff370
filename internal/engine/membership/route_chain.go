package membership

import (
	"cmp"
	"slices"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/conf/succession"
)

// planChain plans to follow all changes that the replica has missed. It works even if every peer has rotated its key:
// a chain is verified by its own signatures, so any source will do.
//
// The last change must be confirmed. The earlier ones should be, but too few members may still have their documents or
// rosters. So the replica settles for the chain with the fewest unconfirmed changes. waiting means that it has such a
// chain, and that answers in flight may still yield a better one.
func (t *epochTracker) planChain() (best *followPlan, waiting bool) {
	for _, p := range t.others {
		plan := t.planChainFrom(anyKey(p))
		switch {
		case plan == nil:
		case plan.countUnconfirmed() == 0:
			return plan, false
		case best == nil || plan.countUnconfirmed() < best.countUnconfirmed():
			best = plan
		}
	}
	if best == nil {
		return nil, false
	}
	// The deadline is set only once, because a Byzantine peer can always cause more questions by showing another chain.
	t.chainDeadline = cmp.Or(t.chainDeadline, t.now.Add(AnswerTime))
	if t.now < t.chainDeadline && (t.awaits(AskChain) || t.awaits(AskLedger)) {
		return nil, true
	}
	return best, false
}

// planChainFrom returns the plan for one peer's chain, or nil unless that is valid, established and allowed.
func (t *epochTracker) planChainFrom(source Peer) *followPlan {
	_, chain := t.chainOf(source)
	if chain == nil {
		return nil
	}
	if !t.established(source, chain) {
		t.unconfirmed.observe(slices.ContainsFunc(chain.changes, (*reconfig.Document).ByOperators))
		return nil
	}
	plan := &followPlan{route: routeChain, changes: chain.changes}
	if !plan.allowedAt(t.self.Progress) {
		t.unconfirmed.observe(!t.self.Replaying) // a replay ends without an operator's help
		return nil
	}
	plan.confirmed = reconfig.Confirmed(chain.changes, func(i int) bool {
		return t.inLineage(source, chain, i) || t.inMembersChains(chain, i)
	})
	return plan
}

func (p *followPlan) countUnconfirmed() (count int) {
	for _, confirmed := range p.confirmed {
		if !confirmed {
			count++
		}
	}
	return count
}

// inMembersChains reports whether more than f members of an established chain's target epoch show its i-th change.
func (t *epochTracker) inMembersChains(chain *verifiedChain, i int) bool {
	shows := func(p Peer) bool {
		c := t.ask(t.chainQuestion(p))
		return c != nil && c.digests[chain.digestOf(i)]
	}
	return t.attested(chain.target, shows)
}

// lineageMatch records which changes of a chain the rosters have confirmed so far.
type lineageMatch struct {
	last      succession.Roster  // of the chain's target epoch
	operators reconfig.Operators // the replica's own
	matched   []bool             // by change
}

// inLineage reports whether the rosters that precede an established chain's target epoch name its i-th change.
func (t *epochTracker) inLineage(source Peer, chain *verifiedChain, i int) bool {
	l := chain.lineage.get(func() *lineageMatch {
		operators, _ := t.cfg.Operators() // without them, a verified chain has no change that needs them
		return &lineageMatch{succession.RosterAfter(chain.last()), operators, make([]bool, len(chain.changes))}
	})
	if !l.matched[i] {
		l.matched[i] = t.readLineage(source, l.last, chain.target).Names(chain.changes[i], l.operators)
	}
	return l.matched[i]
}

// readLineage continues to read the rosters before a confirmed epoch from its members. Each source of such epochs has
// its own lineage, so that a Byzantine one cannot restart the others.
func (t *epochTracker) readLineage(source Peer, last succession.Roster, members *config.Cluster) *succession.Lineage {
	l := succession.LineageTo(&t.cfg.Cluster, last, t.lineages[source])
	t.lineages[source] = l
	l.Read(func(id int, to uint32) succession.Chain {
		r, _ := members.Replica(id)
		return t.ledgerOf(r, to)
	})
	return l
}
