package attack

import (
	"slices"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/proto/group"
)

// audience says which replicas get the messages that a hoarder has held.
type audience uint8

const (
	oneReplica audience = iota // chosen at random each time
	// allBetweenSites is oneReplica within one site. Between sites, the time to fetch a proposal would then cost the
	// leader its view, so it serves all replicas.
	allBetweenSites
	// fixedWitnesses are always the same f+k replicas, whose reports of the turnaround time keep the leader in its view.
	fixedWitnesses
	addressees // the receivers that the machine has named
)

// receivers returns the replicas that get a held message. A leader gets its own proposals, because it has to know
// what the others need from when they have them.
func (d *hoarder) receivers(named group.Set) group.Set {
	g := d.host.Group
	switch r, ok := d.Machine.(*core.Replica); {
	case d.serves == addressees:
		return named
	case d.serves == fixedWitnesses:
		return group.SetOf(slices.Collect(g.Others(d.host.Self).All())[:g.Rank()-1]...).With(d.host.Self)
	case d.serves == allBetweenSites && ok && r.BetweenSites():
		return g.All()
	}
	return d.host.anyone().With(d.host.Self)
}
