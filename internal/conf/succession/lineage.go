package succession

import (
	"math"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
)

// Lineage holds the rosters between a replica's anchor and a later epoch that is known to have begun. More than f
// members of that epoch have shown each of them. It is Search.History for a caller that cannot block.
type Lineage struct {
	anchor, last Roster
	rosters      []Roster // from the last epoch backwards, without gaps
}

// LineageTo returns an empty lineage, or known if that has the same last epoch. known may be nil.
func LineageTo(anchor *config.Cluster, last Roster, known *Lineage) *Lineage {
	if known != nil && known.last.Equal(last) {
		return known
	}
	return &Lineage{anchor: RosterOf(anchor), last: last, rosters: []Roster{last}}
}

// Read continues backwards, up to the first epoch on which too few members agree. shows returns the stored rosters that
// the member with an ID has shown, under its key, for the Window that ends with an epoch.
func (l *Lineage) Read(shows func(id int, to uint32) Chain) {
	for !l.complete() {
		read := uint32(len(l.rosters))
		epoch, part := l.last.Epoch-read, wholeRoster
		if epoch == l.anchor.Epoch {
			part = reducedRoster
		}
		encoded, ok := Agreed(l.last, func(id int) (string, bool) {
			r, has := shows(id, l.last.Epoch-read/Window*Window).rosterOf(epoch)
			r, counts := part(r)
			return string(r.Encode()), has && counts
		})
		r, err := ParseRoster([]byte(encoded))
		if !ok || err != nil {
			return
		}
		l.rosters = append(l.rosters, r)
	}
}

// complete does not require the first epoch, which precedes every fork.
func (l *Lineage) complete() bool {
	return l.last.Epoch-uint32(len(l.rosters)) < max(l.anchor.Epoch, 2)
}

// Names reports whether a document is the one that began its epoch. operators are those of the anchor.
func (l *Lineage) Names(d *reconfig.Document, operators reconfig.Operators) bool {
	i := l.last.Epoch - d.Change.Epoch
	return i < uint32(len(l.rosters)) && l.rosters[i].names(d, operators)
}

// Kept returns the last ordinal of the anchor's epoch that is certainly still in effect in the last one. ok is false
// if rosters are missing, or after a fork. joining says that the anchor is from a change that may have been rebased, so
// that another configuration in its epoch is no fork.
func (l *Lineage) Kept(joining bool) (kept uint64, ok bool) {
	kept = math.MaxUint64
	for _, r := range l.rosters {
		if r.Epoch > l.anchor.Epoch {
			kept = min(kept, pastOf(r).Kept())
		} else if r.Config != l.anchor.Config {
			return 0, joining
		}
	}
	return kept, l.complete()
}

// names reports whether d began the epoch of a trusted roster. That has no digest of a forced reconfiguration, so the
// completion by trusted operators identifies such a document.
func (r Roster) names(d *reconfig.Document, operators reconfig.Operators) bool {
	identified := r.Change != [32]byte{} || d.Completed() && d.CheckSigned(operators) == nil
	return identified && r.Equal(RosterAfter(d))
}

func (c Chain) rosterOf(epoch uint32) (Roster, bool) {
	for i := range c[:min(len(c), Window)] {
		if c[i].Epoch == epoch {
			return c[i].Roster, true
		}
	}
	return Roster{}, false
}
