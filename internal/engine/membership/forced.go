package membership

import (
	"slices"

	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/conf/succession"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
)

// The replicas that missed a forced reconfiguration can be a quorum of their epoch, and then notice nothing wrong. So a
// replica probes each peer that is not in its epoch for a completed forced change: at its start, and then periodically.

// probeLooks is the number of looks between two probes of a peer. Each lets a faulty peer send one large document.
const probeLooks = 5

// probing is the state of the probes.
type probing struct {
	looks     int
	probed    map[Question]bool // answered or failed in this period
	overruled bool              // in this turn, a survivor shows a completed change that has ended the epoch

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

// missedForced returns the change to follow if a completed forced reconfiguration has ended the epoch, or nil.
func (m *Member) missedForced() *reconfig.Document {
	m.overruled = false
	if m.cfg.Roll != nil { // a cluster that allows resets cannot be forced
		return nil
	}
	for _, p := range m.others {
		if !m.mayHaveLeft(p) {
			continue
		}
		a := m.probe(m.successorProbe(p), func(a *Answer) bool {
			d := a.first(m.cfg.Cluster.Epoch + 1)
			return d != nil && d.Completed() && m.follows(a) &&
				slices.ContainsFunc(PeersOf(&d.Change.Next), func(kept Peer) bool { return kept.Key == p.Key })
		})
		m.overruled = m.overruled || a != nil
	}
	if !m.overruled {
		return nil
	}
	return m.trace()
}

// awaitsProbes reports whether a bounded check must continue, because the epoch may have ended by force. Silent peers
// delay it for a third of a look, and not at all if a correct peer is running already.
func (m *Member) awaitsProbes(began clock.Instant) bool {
	if m.overruled {
		m.out.Why = "a forced reconfiguration has ended its epoch, and too few replicas of the next one confirm it yet"
		return true
	}
	until := began.Add(m.cfg.LookAround / 3)
	if m.cfg.Changes == nil || m.cfg.Roll != nil || m.now >= until {
		return false
	}
	running, unknown := 0, false
	for _, p := range m.others {
		switch r := m.report(p); {
		case r == nil || r.Epoch > m.cfg.Cluster.Epoch:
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
	}
	m.incomplete = nil
	if period := m.looks / probeLooks; period&(period-1) == 0 && m.cfg.Changes != nil {
		m.incomplete = slices.DeleteFunc(m.cfg.Changes.After(0), func(d *reconfig.Document) bool {
			return !d.NeedsKey() || d.Completed()
		})
	}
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
		// The form can be older than the ending epoch, but a change that adds no replica has no former_f.
		f := max(m.cfg.Cluster.FormerF, d.Change.Survivors.Form.F)
		if succession.LacksCompletion(d) && !m.attested(m.withF(f), hasShown) {
			m.out.Why = "the operators have not completed the forced reconfiguration; submit it again"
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
