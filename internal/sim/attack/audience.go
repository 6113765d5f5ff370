package attack

import (
	"slices"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/proto/group"
)

// audience says which replicas get a leader's proposals.
type audience uint8

const (
	oneReplica audience = iota // chosen at random each time
	// allBetweenSites is oneReplica within one site. Between sites, the time to fetch a proposal would then cost the
	// leader its view, so it serves all replicas.
	allBetweenSites
	// fixedWitnesses are always the same f+k replicas, whose reports of the turnaround time keep the leader in its view.
	fixedWitnesses
)

func (d *hoarder) receivers() group.Set {
	g := d.host.Group
	switch r, ok := d.Machine.(*core.Replica); {
	case d.serves == fixedWitnesses:
		return group.SetOf(slices.Collect(g.Others(d.host.Self).All())[:g.Rank()-1]...)
	case d.serves == allBetweenSites && ok && r.BetweenSites():
		return g.All()
	}
	return d.host.anyone()
}
