package succession

import "testing"

// A Byzantine replica and a recovering one answer first, and omit how the epoch began.
func TestRoundPrefersWholeRosters(t *testing.T) {
	l, peer := new(Ledger), new(Ledger)
	running := enterRotations(peer, firstRoster(1, 1), 1, 1)
	round, reduced := l.NewRound(running.Roster, 2), Chain{{Roster: running.withoutChange()}}
	for i, answer := range []Chain{reduced, reduced, peer.Range(1, 2), peer.Range(1, 2)} {
		round.Add(i+1, answer)
	}
	if got, _ := l.At(2); !got.Equal(running.Roster) || !round.Complete() {
		t.Errorf("the copy has kind %d and %d signatures", got.Kind, len(got.Signatures))
	}
}
