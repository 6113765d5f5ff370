package epochs

import (
	"slices"

	"github.com/primebft/prime/internal/conf/succession"
	"github.com/primebft/prime/internal/engine/membership"
)

// The simulator models who signs a roster, and who accepts it. It does not model the collection of signatures: each one
// reaches all replicas at once, including the Byzantine ones. Package memberloop tests the collection.

// signRoster notes the signature of a correct member of the preceding epoch. Byzantine replicas withhold theirs.
func (s *site) signRoster(next *reign) {
	if r := next.before; r != nil && r.id(s) != 0 && !s.Byzantine() && s.speaks(r) {
		next.signers = append(next.signers, s.keyIn(r))
	}
}

// showRosters answers AskRosters with the rosters of some epochs.
func (s *site) showRosters(q *membership.Request, epochs []*reign) membership.Answer {
	trusted, err := succession.ParseRoster([]byte(q.Trusted))
	for _, r := range epochs {
		if r.before != nil && r.Cluster.Epoch > trusted.Epoch {
			s.ledger.Enter(succession.RosterOf(&r.before.Cluster), succession.RosterAfter(r.document), r.signers...)
		}
	}
	return membership.Answer{Rosters: s.ledger.Shortest(trusted, q.Epoch), Err: err}
}

// forgeRosters ends the true chain with the roster of a change that has not begun its epoch, which all Byzantine
// replicas sign twice.
func (s *site) forgeRosters(q *membership.Request) membership.Answer {
	y := s.world
	var begun []*reign
	for r := y.reigns[0]; r != nil && r.Cluster.Epoch < q.Epoch; r = r.next {
		begun = append(begun, r)
	}
	shorter := *q
	shorter.Epoch--
	a := s.showRosters(&shorter, begun)
	if len(begun) == 0 {
		return a
	}
	last := begun[len(begun)-1]
	if abandoned := y.never(last); abandoned != nil {
		keys := slices.Clone(abandoned.signers)
		for _, other := range last.sites {
			if other.Byzantine() {
				keys = append(keys, other.keyIn(last), other.keyIn(last))
			}
		}
		a.Rosters = append(a.Rosters, succession.RosterAfter(abandoned.document).Sign(keys...))
	}
	return a
}
