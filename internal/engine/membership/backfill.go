package membership

import (
	"slices"

	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/conf/succession"
)

// The fetch methods in this file store documents that the replica lacks for its own and earlier epochs: the change that
// its cluster has decided, the change that began its epoch (its origin), and completions. These writes discard nothing.
// A failed write is retried in a later step.

// lacksCompletion is the status of a replica that cannot join without the completion of a forced reconfiguration.
const lacksCompletion = "no peer shows that the forced reconfiguration was completed; submit it again, or, if its " +
	"key is lost, make another change and set this replica up again; " +
	`see "Finish an interrupted change" in docs/operate/recover-cluster.md`

// fetchDecided stores the change that the cluster has decided, if the replica missed the vote. Without the document it
// cannot make the epoch's last checkpoint, for which its peers may need it.
func (m *Member) fetchDecided() {
	e := &m.self.Ending
	if e.Decided == 0 || m.cfg.Changes.Find(e.Change) != nil {
		return
	}
	if d := m.tracker.decidedCopy(e.Change); d != nil {
		_ = m.cfg.Changes.Keep(d) // the next step tries again
	}
}

// decidedCopy returns a peer's copy of a decided change, or nil. A Byzantine peer may have altered the signatures.
func (t *epochTracker) decidedCopy(change [32]byte) *reconfig.Document {
	var copies []*claim
	for _, p := range t.others {
		if a := t.find(p, change); a != nil {
			if t.verifyChain(a) != nil {
				return a.Changes[0]
			}
			copies = append(copies, a)
		}
	}
	if len(copies) < t.group.OneCorrect() {
		return nil
	}
	return t.bestCopy(copies) // a correct peer's copy fails too, so this replica knows other operators
}

// needsProofOfEpoch reports whether a new replica must not trust f+1 members of its configuration yet. It was set up
// from a change that lowers f (former_f is set). If that change was abandoned, its f is too low to protect the replica,
// whose key a later change can list again.
func (o *observer) needsProofOfEpoch() bool {
	return o.cfg.Cluster.FormerF != 0 && o.self.Executed == 0 && o.lacksRecordOfEpoch()
}

// fetchProofOfEpoch stores the confirmed change that began the replica's epoch, and reports whether it did.
// If the change was rebased and began a later epoch, the replica leaves for that one instead.
func (m *Member) fetchProofOfEpoch() (stored bool) {
	m.out.State = Confirming
	if m.cfg.Cluster.Survivors != [32]byte{} {
		// No number of peers replaces the completion: operators can abandon a change that all of them have accepted.
		m.out.Why = lacksCompletion
		var sources []Peer
		for _, p := range m.others {
			sources = append(sources, anyKey(p)) // a completion is valid from any source
		}
		return m.fetchOrigin(sources, isCompleted) != nil
	}
	m.out.Why = "too few peers confirm that its epoch began; submit the change again, or use the current cluster.toml"
	plan := m.tracker.planAdmission()
	if plan == nil {
		return false
	}
	if plan.target().Change.Epoch > m.cfg.Cluster.Epoch {
		m.tracker.leaveBy(m.store(plan))
		return false
	}
	return m.cfg.Changes.Begin(plan.target()) == nil
}

// scheduleCompletions chooses the completions to request until the next look. A completion may never come, so requests
// are made only in the probe periods 0, 1, 2, 4, 8 and so on.
func (m *Member) scheduleCompletions() {
	m.incomplete = nil
	if period := m.tracker.looks.total / probeLooks; period&(period-1) == 0 {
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
	m.incomplete = slices.DeleteFunc(m.incomplete, m.fetchCompletion)
}

// completionRetries is the number of retries of a failed request for a completion, per peer and probe period. They span
// the first 2.5 s of an epoch, in which a peer may close its connections to enter the epoch, or still have its old key.
const completionRetries = 7

// fetchCompletion stores the completion of a stored forced change if a peer shows it, and reports whether it did.
func (m *Member) fetchCompletion(own *reconfig.Document) (stored bool) {
	completes := func(c *claim) bool {
		d := c.first(own.Change.Epoch)
		return d != nil && d.Completed() && c.digest == own.Digest()
	}
	for _, p := range m.others {
		q := Question{Topic: AskNext, To: p, Epoch: own.Change.Epoch - 1}
		c := m.tracker.probeWithRetries(q, completionRetries, completes)
		if c == nil {
			continue
		}
		err := m.cfg.Changes.Begin(c.Changes[0])
		if err == nil {
			return true
		}
	}
	return false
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

// fetchOriginToJoin is storedOrigin for a new member, which may have to fetch the document. The operators may have
// abandoned the change after they set up this replica, so it needs the completion, or more than f peers.
func (m *Member) fetchOriginToJoin() *reconfig.Document {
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
		acceptable := d != nil && d.Began(*c, operators) && suffices(p, d)
		if !acceptable {
			continue
		}
		err := m.cfg.Changes.Begin(d)
		if err == nil {
			return d
		}
	}
	return nil
}
