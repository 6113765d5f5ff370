package membership

import "github.com/primebft/prime/internal/conf/reconfig"

// In a cluster that allows resets, the replicas that have decided a key rotation can all lose their memory, and would
// then reset the same epoch. So they store pledges before any of them leaves it (docs/spec/reconfiguration.md).

// admit returns the change by which the replica may leave its epoch now; nil if it must stay. decided is the change
// that it would follow if there were no resets, and may be nil.
func (m *Member) admit(decided *reconfig.Document) *reconfig.Document {
	if m.cfg.Roll == nil || decided != nil && decided.Change.Epoch > m.cfg.Cluster.Epoch+1 { // see planChain
		return decided
	}
	if decided == nil && m.pledge.State != reconfig.NoPledge {
		decided = m.cfg.Changes.Find(m.pledge.Change)
	}
	if decided == nil || decided.Change.Renewal == nil { // each replica writes its own document for a reset
		return nil
	}
	change := decided.Digest()
	if m.mayPledge() && m.cfg.Changes.Keep(decided) == nil {
		m.setPledge(reconfig.PledgeHeld, change)
	}
	holds := m.pledge == reconfig.Pledge{State: reconfig.PledgeHeld, Change: change}
	if holds && m.pledges(change) >= m.group.Quorum() || m.witnessed(decided) {
		return decided
	}
	return nil
}

// mayPledge reports whether the replica has no pledge yet, and is certain that it has not resigned.
func (m *Member) mayPledge() bool {
	return m.cfg.Rejoins && m.pledge.State == reconfig.NoPledge && m.cfg.Resigns == nil && !m.self.Forgetful &&
		m.self.Memory == nil
}

// pledges counts this replica, and the peers that hold a pledge for a change or have followed it.
func (m *Member) pledges(change [32]byte) int {
	count, epoch := 1, m.cfg.Cluster.Epoch
	for _, p := range m.others {
		r, next := m.report(p), m.ask(Question{Topic: AskNext, To: p, Epoch: epoch})
		if r != nil && r.Pledged == change || next.first(epoch+1) != nil && next.digest == change {
			count++
		}
	}
	return count
}

// setPledge stores a pledge and then acts on it. After an error, the next step tries again.
func (m *Member) setPledge(state reconfig.PledgeState, change [32]byte) {
	if p := (reconfig.Pledge{State: state, Change: change}); m.cfg.StorePledge(p) == nil {
		m.pledge = p
		m.resign()
		m.hurry()
	}
}

// resign adds the replica's own resignation to the roll, if it has lost the epoch.
func (m *Member) resign() {
	if m.cfg.Resigns != nil {
		own := m.pledge.State.Resign(m.cfg.Resigns, m.cfg.Cluster, m.cfg.Self)
		m.cfg.Roll.Hear(reconfig.Notice{Resigned: []reconfig.Resignation{own}})
	}
}
