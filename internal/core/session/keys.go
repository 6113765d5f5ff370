package session

import (
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/claim"
	"github.com/primebft/prime/internal/proto/wire"
)

// KeyShare is how many runs one client may have in a share of the given size: a sixteenth, or more in a small table.
func KeyShare(room int) int { return max(room/16, min(room/2, 64), 4) }

// holder identifies a holding: the runs of one client in one share, in order of use. Holdings follow from the lists, so
// they are not part of the encoded state.
type holder struct {
	session place
	list    uint16
}

// Obstructed reports whether the first number of a block could be executed, although another one has been.
func (t *Table) Obstructed(client wire.ClientID, first uint64) bool {
	around, why := t.look(t.find(client), first)
	return why == 0 && around.above != 0 && claim.First(t.at(around.above).from) == first
}

// replace begins a run in the place of another one of the same holding, if that is old.
func (t *Table) replace(oldest place, seq, clock uint64) effect.Why {
	if !t.old(oldest, clock) {
		return effect.Crowded
	}
	t.add(t.at(oldest).session, run{from: seq, to: seq, list: t.at(oldest).list})
	t.forget(oldest)
	return 0
}

func (t *Table) indexHoldings() {
	t.holdings = map[holder]list{}
	for i := range t.lists {
		for p := t.lists[i].first; p != 0; p = t.at(p).after {
			t.hold(p)
		}
	}
}

// hold makes a run the last one used of its holding.
func (t *Table) hold(p place) {
	r := t.at(p)
	h := holder{r.session, r.list}
	l := t.holdings[h]
	if r.older, r.newer = l.last, 0; r.older == 0 {
		l.first = p
	} else {
		t.at(r.older).newer = p
	}
	t.holdings[h] = list{l.first, p, l.count + 1}
}

// release takes a run out of its holding.
func (t *Table) release(p place) {
	r := t.at(p)
	h := holder{r.session, r.list}
	l := t.holdings[h]
	if r.older == 0 {
		l.first = r.newer
	} else {
		t.at(r.older).newer = r.newer
	}
	if r.newer == 0 {
		l.last = r.older
	} else {
		t.at(r.newer).older = r.older
	}
	if l.count--; l.count == 0 {
		delete(t.holdings, h)
	} else {
		t.holdings[h] = l
	}
}
