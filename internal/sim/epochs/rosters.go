package epochs

import (
	"slices"

	"github.com/primebft/prime/internal/conf/succession"
	"github.com/primebft/prime/internal/engine/membership"
)

// The simulator models who signs a roster, and who accepts it. It does not model the collection of signatures: each one
// reaches all replicas at once, including the Byzantine ones. Package memberloop tests the collection.

// signRoster notes the signature of a correct member of the preceding epoch. Byzantine replicas withhold theirs.
func (m *machine) signRoster(next *epoch) {
	if e := next.before; e.id(m) != 0 && !m.Byzantine() && m.hasKey(e) {
		next.signers = append(next.signers, m.keyIn(e))
	}
}

// showsLedgers reports whether replicas collect the rosters of all earlier epochs, and answer the requests that a skip
// needs. Otherwise a returning replica has to confirm a chain by its documents alone.
func (s *simulation) showsLedgers() bool { return s.absence != nil }

// knownEpochs returns the epochs whose rosters a correct machine has.
func (m *machine) knownEpochs() []*epoch {
	if n := len(m.dir.begun); n > 0 && m.sim.showsLedgers() {
		return m.dir.begun[n-1].lineage()
	}
	if m.sim.showsLedgers() && m.activeIn(m.running) { // a new member has no documents
		return m.running.lineage()
	}
	return m.dir.begun
}

// lineage returns the epochs from the first one to e.
func (e *epoch) lineage() []*epoch {
	if e == nil {
		return nil
	}
	return append(e.before.lineage(), e)
}

// ledgerWith returns the machine's ledger, with the rosters of those of the epochs that are later than after.
func (m *machine) ledgerWith(epochs []*epoch, after uint32) *succession.Ledger {
	for _, e := range epochs {
		if e.before != nil && e.Cluster.Epoch > after {
			m.dir.ledger.Enter(succession.RosterOf(&e.before.Cluster), succession.RosterAfter(e.document), e.signers...)
		}
	}
	return m.dir.ledger
}

// showRosters answers AskRosters with the rosters of some epochs.
func (m *machine) showRosters(q *membership.Request, epochs []*epoch) membership.Answer {
	trusted, err := succession.ParseRoster([]byte(q.Trusted))
	to := q.Epoch
	if to == 0 && m.sim.showsLedgers() {
		to = m.running.Cluster.Epoch
	}
	return membership.Answer{Rosters: m.ledgerWith(epochs, trusted.Epoch).Shortest(trusted, to), Err: err}
}

// showLedger answers AskLedger with the rosters of some epochs.
func (m *machine) showLedger(q *membership.Request, epochs []*epoch) succession.Chain {
	if !m.sim.showsLedgers() {
		return nil
	}
	return m.ledgerWith(epochs, 0).Range(max(q.Epoch, succession.Window)-succession.Window+1, q.Epoch)
}

// forgeLedger returns a ledger that invents a rollback in every epoch but the last, and ends with an abandoned change.
func (m *machine) forgeLedger(q *membership.Request) succession.Chain {
	s := m.sim
	ledger := m.showLedger(q, s.newest.lineage())
	for i := range len(ledger) - 1 {
		ledger[i].Kind, ledger[i].Rollback, ledger[i].Change = succession.Forced, 1<<40, [32]byte{}
	}
	if abandoned := s.abandoned(s.newest); abandoned != nil && len(ledger) > 0 {
		ledger = append(ledger, succession.Signed{Roster: succession.RosterAfter(abandoned.document)})
	}
	return ledger
}

// forgeRosters ends the true chain with the roster of a change that has not begun its epoch, which all Byzantine
// replicas sign twice.
func (m *machine) forgeRosters(q *membership.Request) membership.Answer {
	s := m.sim
	shorter := *q
	if q.Epoch == 0 && s.showsLedgers() {
		shorter.Epoch = s.newest.Cluster.Epoch + 1
	}
	begun := slices.DeleteFunc(s.newest.lineage(), func(e *epoch) bool { return e.Cluster.Epoch >= shorter.Epoch })
	shorter.Epoch--
	a := m.showRosters(&shorter, begun)
	if len(begun) == 0 {
		return a
	}
	last := begun[len(begun)-1]
	if abandoned := s.abandoned(last); abandoned != nil {
		keys := slices.Clone(abandoned.signers)
		for _, other := range last.machines {
			if other.Byzantine() {
				keys = append(keys, other.keyIn(last), other.keyIn(last))
			}
		}
		a.Rosters = append(a.Rosters, succession.RosterAfter(abandoned.document).Sign(keys...))
	}
	return a
}
