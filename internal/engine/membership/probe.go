package membership

import (
	"bytes"
	"slices"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/conf/succession"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
)

// The replicas that missed a forced change can be a quorum of their epoch, and then notice nothing wrong. So a replica
// probes each peer that is not in its epoch for a forced change: at its start, and then periodically. The probes only
// determine the phase. The routes find the epoch to go to.

// probeLooks is the length of a probe period in looks. Each request lets a faulty peer send one large document.
const probeLooks = 5

// examineTime is how long a start can wait for a chain, and then for its witnesses.
const examineTime = 2 * AnswerTime

// probePeers updates the phase from the current answers of the peers that may have left the epoch.
func (t *epochTracker) probePeers() {
	if t.self.looksIntact() {
		t.handle(recheckStarting)
	} else {
		t.handle(recheck)
	}
	if t.cfg.Roll != nil { // a cluster that allows resets cannot be forced
		return
	}
	for _, p := range t.others {
		if !t.mayHaveLeft(p) {
			continue
		}
		t.probe(t.successorProbe(p), func(c *claim) bool {
			result := t.examineSuccessor(p, c)
			t.handle(result)
			return result != claimDismissed
		})
	}
}

// probe is ask with a rate limit. It returns a useful answer, or nil. After a failure or a useless answer, the question
// is marked as probed, and not asked again in this period.
func (t *epochTracker) probe(q Question, useful func(*claim) bool) *claim {
	return t.probeWithRetries(q, 0, useful)
}

// probeWithRetries is probe, but repeats a failed request up to the given number of times.
func (t *epochTracker) probeWithRetries(q Question, retries int, useful func(*claim) bool) *claim {
	if t.probed[q] {
		return nil
	}
	c := t.ask(q)
	keep := c != nil && useful(c)
	if keep {
		return c
	}
	t.probed[q] = c != nil || t.known[q].outcomes > retries
	return nil
}

// successorProbe asks a peer for the change that ended the replica's epoch.
func (t *epochTracker) successorProbe(p Peer) Question {
	return Question{Topic: AskNext, To: anyKey(p), Epoch: t.cfg.Cluster.Epoch}
}

// mayHaveLeft reports whether a peer may be in a later epoch.
func (t *epochTracker) mayHaveLeft(p Peer) bool {
	if !t.self.looksIntact() {
		return t.looks.total > 0 && t.self.Connected < t.group.N() && !t.self.Linked.Has(group.ID(p.ID))
	}
	if r := t.report(p); r != nil {
		return r.Epoch > t.cfg.Cluster.Epoch
	}
	return t.refusal(Question{Topic: AskReport, To: p}) != nil
}

// examineSuccessor evaluates a peer's answer to successorProbe.
func (t *epochTracker) examineSuccessor(p Peer, c *claim) event {
	if c.count == 0 {
		return claimDismissed
	}
	next := t.cfg.Cluster.Epoch + 1
	d := c.first(next)
	if d == nil { // the peer has dropped that change, or joined after it
		t.disputed.observe(c.firstEpoch > next)
		return t.examineRosters(p)
	}
	t.disputed.observe(isForced(d)) // even an invalid one, because operators.toml may be wrong
	if !isForced(d) && !t.mayHideForced(p) {
		return claimDismissed
	}
	successor := t.verifyChain(c)
	if successor == nil {
		return t.examineRosters(p)
	}
	if t.completedWith(p, successor.changes[:1]) {
		return endProven
	}
	credible := d.ByOperators() || c.digest == t.self.Ending.Change // any peer can sign a rotation of its own key
	return t.examineChain(p, credible)
}

// examineChain looks for a final forced change in the whole chain of a peer whose first change is valid, but proves
// nothing by itself. credible says that the peer cannot have made that change alone.
func (t *epochTracker) examineChain(p Peer, credible bool) event {
	q := t.chainQuestion(anyKey(p))
	c := t.probe(q, func(c *claim) bool { return t.finalizer(c.Changes) != nil && t.verifyChain(c) != nil })
	switch {
	case t.probed[q]:
		return claimDismissed
	case c == nil && credible:
		return evidencePending
	case c == nil:
		return claimUnproven
	}
	chain := t.verifyChain(c)
	switch {
	case t.completedWith(p, chain.changes) || t.established(q.To, chain):
		return endProven
	case t.awaits(AskNext) || t.awaits(AskRosters):
		return evidencePending
	}
	return claimUnproven
}

// examineRosters is the fallback of a start that cannot verify a peer's documents. Signed rosters can omit a forced
// epoch, so any epoch beyond the next one counts. Before rules 8, they can be of an abandoned change, and do not count.
func (t *epochTracker) examineRosters(p Peer) event {
	own := &t.cfg.Cluster
	if !t.self.looksIntact() || t.phase == phaseEnded || !succession.SignsOnlyFinal(own) {
		return claimDismissed
	}
	q := t.rostersQuestion(anyKey(p))
	c := t.probe(q, func(c *claim) bool {
		rosters := t.verifyRosters(c)
		return rosters != nil && (rosters.last.Epoch > own.Epoch+1 || rosters.last.Kind == succession.Forced)
	})
	switch {
	case t.probed[q]:
		return claimDismissed
	case c == nil:
		return claimUnproven
	case t.peersEntered(q.To, t.verifyRosters(c)):
		return endProven
	case t.awaits(AskNext) || t.awaits(AskLedger):
		return evidencePending
	}
	return claimUnproven
}

// peersEntered reports whether f+1 peers show a signed roster under their keys in it. The signatures alone do not
// suffice: a Byzantine replica could replay them after all replicas were restored from earlier copies.
func (t *epochTracker) peersEntered(source Peer, rosters *verifiedRosters) bool {
	last := rosters.last
	d := t.ask(Question{Topic: AskNext, To: source, Epoch: last.Epoch - 1}).first(last.Epoch)
	if d == nil || !last.Equal(succession.RosterAfter(d)) {
		return false
	}
	return t.attested(&t.cfg.Cluster, func(p Peer) bool {
		peer, _ := t.cfg.Cluster.Replica(p.ID)
		for _, r := range d.Change.Next.Replicas {
			if bytes.Equal(r.Permanent(), peer.Permanent()) {
				r.PeerAddress, r.ClientAddress = peer.PeerAddress, peer.ClientAddress
				shown := t.ledgerOf(r, last.Epoch)
				return slices.ContainsFunc(shown, func(s succession.Signed) bool { return s.Equal(last) })
			}
		}
		return false
	})
}

// mayHideForced reports whether to look for a forced change behind a peer's next one. A starting replica could help to
// finish its epoch, and would enter the next without a check.
func (t *epochTracker) mayHideForced(p Peer) bool {
	if !t.self.looksIntact() {
		return false
	}
	r := t.report(p)
	return r == nil || r.Epoch > t.cfg.Cluster.Epoch+1
}

// finalizer returns the change that makes a chain's first forced change final, or nil. That is the first completed or
// ordinary change by operators from the forced one on.
func (t *epochTracker) finalizer(chain []*reconfig.Document) *reconfig.Document {
	forced := slices.IndexFunc(chain, isForced)
	if forced < 0 {
		return nil
	}
	chain = chain[forced:]
	i := slices.IndexFunc(chain, func(d *reconfig.Document) bool {
		return d.Completed() || d.ByOperators() && !isForced(d)
	})
	if i < 0 || chain[i].Change.Epoch <= t.cfg.Cluster.Epoch {
		return nil
	}
	return chain[i]
}

// completedWith reports whether trusted operators have completed the finalizer of a valid chain, and it keeps a peer,
// which may have rotated its key before.
func (t *epochTracker) completedWith(p Peer, chain []*reconfig.Document) bool {
	d := t.finalizer(chain)
	if d == nil {
		return false
	}
	_, trusted := t.completedBy(d, chain[0])
	was, _ := t.cfg.Cluster.Replica(p.ID)
	return trusted && slices.ContainsFunc(d.Change.Next.Replicas, func(r config.Replica) bool {
		return r.PublicKey.Equal(was.PublicKey) || bytes.Equal(r.Permanent(), was.Permanent())
	})
}

// holdStart reports whether a start that began at the given time must keep waiting, because the epoch may have ended by
// force, and until when at most. Only phaseEnded holds a start although a correct peer is running.
func (t *epochTracker) holdStart(began clock.Instant) (until clock.Instant, hold bool) {
	switch t.phase {
	case phaseCurrent: // silent peers cause only a short delay
		until = began.Add(t.cfg.LookAround / 3)
	case phaseExamining:
		until = began.Add(examineTime)
	case phaseEnded, phaseConfirmed:
		return clock.Never, true
	}
	if t.cfg.Changes == nil || t.cfg.Roll != nil || t.now >= until {
		return until, false
	}
	running, probing := 0, false
	for _, p := range t.others {
		r := t.report(p)
		switch {
		case r == nil || r.Epoch > t.cfg.Cluster.Epoch && !t.inDecidedEpoch(r):
			probing = probing || !t.probed[t.successorProbe(p)]
		case r.Doing == string(Running):
			running++
		}
	}
	return until, probing && running < t.group.OneCorrect()
}

// startStatus returns Output.Why for a starting replica.
func (p phase) startStatus() string {
	if p == phaseEnded {
		return "its epoch has ended, and it cannot confirm a later one yet; start that epoch's replicas, or see " +
			`"Start absent replicas" in docs/operate/recover-cluster.md`
	}
	return checkingDirectory
}

// inDecidedEpoch reports whether a peer has entered the next epoch by the change that the replica has seen decided.
func (t *epochTracker) inDecidedEpoch(r *Report) bool {
	if t.self.Ending.Decided == 0 {
		return false
	}
	d := t.cfg.Changes.Find(t.self.Ending.Change)
	return d != nil && r.Config == d.Change.Next.Digest()
}
