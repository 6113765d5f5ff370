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
	if e := next.before; e != nil && e.id(m) != 0 && !m.Byzantine() && m.hasKey(e) {
		next.signers = append(next.signers, m.keyIn(e))
	}
}

// showRosters answers AskRosters with the rosters of some epochs.
func (m *machine) showRosters(q *membership.Request, epochs []*epoch) membership.Answer {
	trusted, err := succession.ParseRoster([]byte(q.Trusted))
	for _, e := range epochs {
		if e.before != nil && e.Cluster.Epoch > trusted.Epoch {
			m.ledger.Enter(succession.RosterOf(&e.before.Cluster), succession.RosterAfter(e.document), e.signers...)
		}
	}
	return membership.Answer{Rosters: m.ledger.Shortest(trusted, q.Epoch), Err: err}
}

// forgeRosters ends the true chain with the roster of a change that has not begun its epoch, which all Byzantine
// replicas sign twice.
func (m *machine) forgeRosters(q *membership.Request) membership.Answer {
	s := m.sim
	var begun []*epoch
	for e := s.epochs[0]; e != nil && e.Cluster.Epoch < q.Epoch; e = e.next {
		begun = append(begun, e)
	}
	shorter := *q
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
