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

// The replicas that missed a forced reconfiguration can be a quorum of their epoch, and then notice nothing wrong. So a
// replica probes each peer that is not in its epoch for a forced change: at its start, and then periodically.

// probeLooks is the number of looks between two probes of a peer. Each lets a faulty peer send one large document.
const probeLooks = 5

// warnPeriods is the number of disputed periods after which a replica with a quorum sets Output.Unwitnessed.
const warnPeriods = 2

// examineTime is how long a start can wait for a chain, and then for its witnesses.
const examineTime = 2 * AnswerTime

// probing is the state of the probes.
type probing struct {
	looks     int
	probed    map[Question]bool // answered or failed in this period
	overruled bool              // in this turn or this start, a probe has proved that the epoch must not resume
	examining bool              // in this turn, answers are pending about a change that no peer can have invented

	disputed        bool // in this period, a peer has shown a forced change, or only later documents
	disputedPeriods int  // consecutive periods in which that was so

	incomplete []*reconfig.Document // stored forced changes whose completions are being requested
}

// probe is ask for a question that is asked once per period, and repeated only while the answer is useful.
func (m *Member) probe(q Question, useful func(*Answer) bool) *Answer {
	if m.probed[q] {
		return nil
	}
	if a := m.ask(q); a != nil && useful(a) {
		return a
	}
	m.probed[q] = m.known[q].outcomes > 0
	return nil
}

// successorProbe asks under any key, because a survivor may have rotated its own.
func (m *Member) successorProbe(p Peer) Question {
	p.Key = ""
	return Question{Topic: AskNext, To: p, Epoch: m.cfg.Cluster.Epoch}
}

// mayHaveLeft reports whether a peer may be in a later epoch.
func (m *Member) mayHaveLeft(p Peer) bool {
	if !m.self.looksIntact() {
		return m.looks > 0 && m.self.Connected < m.group.N() && !m.self.Linked.Has(group.ID(p.ID))
	}
	if r := m.report(p); r != nil {
		return r.Epoch > m.cfg.Cluster.Epoch
	}
	return m.refusal(Question{Topic: AskReport, To: p}) != nil
}

// missedForced returns the change to follow if a final forced reconfiguration has ended the epoch, or nil.
func (m *Member) missedForced() (d *reconfig.Document) {
	m.overruled, m.examining = m.overruled && m.self.looksIntact(), false
	if m.cfg.Roll != nil { // a cluster that allows resets cannot be forced
		return nil
	}
	for _, p := range m.others {
		if m.mayHaveLeft(p) {
			m.probe(m.successorProbe(p), func(a *Answer) bool { return m.examineSuccessor(p, a) })
		}
	}
	if m.overruled {
		d = m.trace()
	}
	if d == nil && m.disputedPeriods >= warnPeriods && m.lonely == 0 && !m.self.Replaying {
		m.out.Unwitnessed = true
	}
	return d
}

// examineSuccessor evaluates a peer's answer to successorProbe, and reports whether it is still needed.
func (m *Member) examineSuccessor(p Peer, a *Answer) bool {
	epoch := m.cfg.Cluster.Epoch
	d := a.first(epoch + 1)
	if d == nil {
		m.disputed = m.disputed || len(a.Changes) > 0 && a.Changes[0].Change.Epoch > epoch+1
		return len(a.Changes) > 0 && m.examineRosters(p)
	}
	m.disputed = m.disputed || isForced(d) // even an invalid one, because operators.toml may be wrong
	if !isForced(d) && !m.mayHideForced(p) {
		return false
	}
	if !m.follows(a) {
		return m.examineRosters(p)
	}
	if m.completedWith(p, a.Changes[:1]) {
		m.overruled = true
		return true
	}
	q := m.successorProbe(p)
	q.Topic = AskChain
	chain := m.probe(q, func(a *Answer) bool { return m.finalizer(a.Changes) != nil && m.follows(a) })
	switch {
	case m.probed[q]:
		return false
	case chain == nil: // any peer can sign a rotation of its own key
		m.examining = m.examining || d.ByOperators() || a.digest == m.self.Ending.Change
	case m.completedWith(p, chain.Changes) || m.established(q.To, chain):
		m.overruled = true
	case m.awaits(AskNext) || m.awaits(AskRosters):
		m.examining = true
	}
	return true
}

// examineRosters is examineSuccessor for a start that cannot verify the peer's documents. Signed rosters can omit a
// forced epoch, so any epoch beyond the next one counts. Before rules 8, they can be of an abandoned change.
func (m *Member) examineRosters(p Peer) bool {
	c := &m.cfg.Cluster
	if !m.self.looksIntact() || m.overruled || !succession.SignsOnlyFinal(c) {
		return false
	}
	p.Key = ""
	q := m.newestRoster(p)
	proof := m.probe(q, func(a *Answer) bool {
		if a.last.Epoch == 0 {
			a.last, _ = succession.MembersOf(c).Follow(a.Rosters) // zero if they are invalid
		}
		return a.last.Epoch > c.Epoch+1 || a.last.Kind == succession.Forced
	})
	if proof == nil {
		return !m.probed[q]
	}
	m.overruled = m.peersEntered(p, proof.last)
	m.examining = m.examining || m.awaits(AskNext) || m.awaits(AskLedger)
	return true
}

// peersEntered reports whether f+1 peers show a signed roster under their keys in it. The signatures alone do not
// suffice: a Byzantine replica could replay them after all replicas were restored from earlier copies.
func (m *Member) peersEntered(source Peer, last succession.Roster) bool {
	d := m.ask(Question{Topic: AskNext, To: source, Epoch: last.Epoch - 1}).first(last.Epoch)
	if d == nil || !last.Equal(succession.RosterAfter(d)) {
		return false
	}
	return m.attested(&m.cfg.Cluster, func(p Peer) bool {
		peer, _ := m.cfg.Cluster.Replica(p.ID)
		for _, r := range d.Change.Next.Replicas {
			if bytes.Equal(r.Permanent(), peer.Permanent()) {
				r.PeerAddress, r.ClientAddress = peer.PeerAddress, peer.ClientAddress
				return slices.ContainsFunc(m.ledgerOf(r, last.Epoch), func(s succession.Signed) bool { return s.Equal(last) })
			}
		}
		return false
	})
}

// mayHideForced reports whether to look for a forced change behind a peer's next one. A starting replica could help to
// finish its epoch, and would enter the next without a check.
func (m *Member) mayHideForced(p Peer) bool {
	if !m.self.looksIntact() {
		return false
	}
	r := m.report(p)
	return r == nil || r.Epoch > m.cfg.Cluster.Epoch+1
}

// finalizer returns the first completed or ordinary change from a chain's first forced one on, or nil.
func (m *Member) finalizer(chain []*reconfig.Document) *reconfig.Document {
	forced := slices.IndexFunc(chain, isForced)
	if forced < 0 {
		return nil
	}
	chain = chain[forced:]
	i := slices.IndexFunc(chain, func(d *reconfig.Document) bool {
		return d.Completed() || d.ByOperators() && !isForced(d)
	})
	if i < 0 || chain[i].Change.Epoch <= m.cfg.Cluster.Epoch {
		return nil
	}
	return chain[i]
}

// completedWith reports whether trusted operators have completed the finalizer of a valid chain, and it keeps a peer,
// which may have rotated its key before.
func (m *Member) completedWith(p Peer, chain []*reconfig.Document) bool {
	d := m.finalizer(chain)
	if d == nil {
		return false
	}
	_, trusted := m.completedBy(d, chain[0])
	was, _ := m.cfg.Cluster.Replica(p.ID)
	return trusted && slices.ContainsFunc(d.Change.Next.Replicas, func(r config.Replica) bool {
		return r.PublicKey.Equal(was.PublicKey) || bytes.Equal(r.Permanent(), was.Permanent())
	})
}

// awaitsProbes reports whether a bounded check must continue, because the epoch may have ended by force. Silent peers
// delay it for a third of a look, and an examination for examineTime. Neither does if a correct peer is running.
func (m *Member) awaitsProbes(began clock.Instant) bool {
	if m.overruled {
		m.out.Why = "its epoch has ended, and it cannot confirm a later one yet; start that epoch's replicas, or see " +
			`"Start absent replicas" in docs/operate/disaster-recovery.md`
		return true
	}
	until := began.Add(m.cfg.LookAround / 3)
	if m.examining {
		until = began.Add(examineTime)
	}
	if m.cfg.Changes == nil || m.cfg.Roll != nil || m.now >= until {
		return false
	}
	running, unknown := 0, false
	for _, p := range m.others {
		switch r := m.report(p); {
		case r == nil || r.Epoch > m.cfg.Cluster.Epoch && !m.inDecidedEpoch(r):
			unknown = unknown || !m.probed[m.successorProbe(p)]
		case r.Doing == string(Running):
			running++
		}
	}
	if !unknown || running >= m.group.OneCorrect() {
		return false
	}
	m.out.Wake = min(m.out.Wake, until)
	return true
}

// inDecidedEpoch reports whether a peer has entered the next epoch by the change that the replica has seen decided.
func (m *Member) inDecidedEpoch(r *Report) bool {
	if m.self.Ending.Decided == 0 {
		return false
	}
	d := m.cfg.Changes.Find(m.self.Ending.Change)
	return d != nil && r.Config == d.Change.Next.Digest()
}

func isForced(d *reconfig.Document) bool { return d.Change.Survivors != nil }

// mayRollBack reports whether the replica may follow the forced reconfigurations in a confirmed chain, if there are
// any. During a replay it could neither judge nor save the updates that they discard.
func (m *Member) mayRollBack(chain ...*reconfig.Document) bool {
	if m.self.Replaying {
		return !slices.ContainsFunc(chain, isForced)
	}
	return succession.MayDiscard(m.self.Executed, chain...)
}

// endedByForce reports whether a forced reconfiguration lies on the way to d. The survivors then have the state, so a
// removed replica is not needed, and must not keep its epoch alive.
func (m *Member) endedByForce(d *reconfig.Document) bool {
	return m.overruled || isForced(d) || slices.ContainsFunc(m.cfg.Changes.After(m.cfg.Cluster.Epoch), isForced)
}

// scheduleProbes is called at each look. A completion may never come, so the pauses between its requests double.
func (m *Member) scheduleProbes() {
	if m.looks++; m.looks%probeLooks == 0 {
		clear(m.probed)
		if m.disputedPeriods++; !m.disputed {
			m.disputedPeriods = 0
		}
		m.disputed = false
	}
	m.incomplete = nil
	if period := m.looks / probeLooks; period&(period-1) == 0 {
		m.incomplete = m.cfg.incompleteUpTo(^uint32(0))
	}
}

// incompleteUpTo returns the stored forced changes up to an epoch that lack their completions.
func (c *Config) incompleteUpTo(epoch uint32) []*reconfig.Document {
	if c.Changes == nil {
		return nil
	}
	return slices.DeleteFunc(c.Changes.After(0), func(d *reconfig.Document) bool {
		return !d.NeedsKey() || d.Completed() || d.Change.Epoch > epoch
	})
}

// fetchCompletions stores the completions that the replica lacks, so that it can pass them on.
func (m *Member) fetchCompletions() {
	if m.self.Memory != nil && m.cfg.Cluster.Survivors != [32]byte{} && m.cfg.storedOrigin() == nil {
		// A new member's check for lost state may need absent members, which in turn need its confirmation.
		m.fetchOrigin(m.others, isCompleted)
	}
	m.incomplete = slices.DeleteFunc(m.incomplete, func(own *reconfig.Document) bool {
		return slices.ContainsFunc(m.others, func(p Peer) bool {
			a := m.probe(Question{Topic: AskNext, To: p, Epoch: own.Change.Epoch - 1}, func(a *Answer) bool {
				d := a.first(own.Change.Epoch)
				return d != nil && d.Completed() && a.digest == own.Digest()
			})
			return a != nil && m.cfg.Changes.Begin(a.Changes[0]) == nil
		})
	})
}

// storedOrigin returns the forced reconfiguration or restore that began the epoch, if the replica has stored it.
func (c *Config) storedOrigin() *reconfig.Document {
	if c.Cluster.Survivors == [32]byte{} || c.Changes == nil {
		return nil
	}
	epoch := c.Cluster.Epoch
	if all := c.Changes.After(epoch - 1); len(all) > 0 && all[0].Change.Epoch == epoch && isForced(all[0]) {
		return all[0]
	}
	return nil
}

// origin is storedOrigin for a new member, which fetches the document. The operators may have abandoned the change
// after they set up this replica, so a single peer must also show the completion.
func (m *Member) origin() *reconfig.Document {
	if m.cfg.Changes == nil {
		return nil
	}
	if d := m.cfg.storedOrigin(); d != nil {
		return d
	}
	shown := map[Peer]bool{}
	hasShown := func(p Peer) bool { return shown[p] }
	return m.fetchOrigin(m.others, func(by Peer, d *reconfig.Document) bool {
		shown[by] = true
		// The form can be older than the ending epoch, but a change by an older release has no former_f.
		f := max(m.cfg.Cluster.FormerF, d.Change.Survivors.Form.F)
		if succession.LacksCompletion(d) && !m.attested(m.withF(f), hasShown) {
			m.out.Why = lacksCompletion
			return false
		}
		return true
	})
}

func isCompleted(_ Peer, d *reconfig.Document) bool { return d.Completed() }

// fetchOrigin stores and returns the first valid document for this epoch that a peer shows and that suffices, or nil.
func (m *Member) fetchOrigin(from []Peer, suffices func(Peer, *reconfig.Document) bool) *reconfig.Document {
	c := &m.cfg.Cluster
	operators, err := m.cfg.Operators()
	if err != nil {
		return nil
	}
	for _, p := range from {
		d := m.ask(Question{Topic: AskNext, To: p, Epoch: c.Epoch - 1}).first(c.Epoch)
		if d != nil && d.Began(*c, operators) && suffices(p, d) && m.cfg.Changes.Begin(d) == nil {
			return d
		}
	}
	return nil
}
