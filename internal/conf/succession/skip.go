package succession

import (
	"bytes"
	"slices"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
)

// Skip is a later epoch that a replica may enter without the documents in between, once Confirm holds.
type Skip struct {
	Roster   Roster
	Document *reconfig.Document // that began it
	anchor   *config.Cluster
}

// SkipTo returns nil unless signed rosters lead from the anchor to the epoch of a document, with the same operators.
func SkipTo(anchor *config.Cluster, operators reconfig.Operators, proof Chain, d *reconfig.Document) *Skip {
	last, err := MembersOf(anchor).Follow(proof)
	if err != nil || !last.names(d, operators) || !d.CanSkipTo(anchor, operators) {
		return nil
	}
	return &Skip{last, d, anchor}
}

// Confirm applies the first invariant of Search: more than f members must show the roster, and more than the anchor's f
// of them at the anchor's addresses. Retired keys can sign any roster, so its own addresses are asked only after that.
// shows returns the stored rosters that a member has shown, under its key, for the Window that ends with the epoch.
func (s *Skip) Confirm(shows func(config.Replica) Chain) bool {
	confirmed := map[int]bool{}
	ask := func(r config.Replica) {
		if shown, _ := shows(r).rosterOf(s.Roster.Epoch); shown.Equal(s.Roster) {
			confirmed[r.ID] = true
		}
	}
	members := s.Document.Change.Next.Replicas
	for _, was := range s.anchor.Replicas {
		if r, ok := expectedAt(was, members); ok {
			ask(r)
		}
	}
	if len(confirmed) <= s.anchor.F {
		return false
	}
	for _, r := range members {
		ask(r)
	}
	return len(confirmed) > s.Roster.F
}

// expectedAt returns the member that should answer at the addresses of a former one, with those addresses. They may
// have been edited locally, so the identity decides if no member lists them.
func expectedAt(was config.Replica, members []config.Replica) (r config.Replica, ok bool) {
	i := slices.IndexFunc(members, func(r config.Replica) bool { return r.ClientAddress == was.ClientAddress })
	if i < 0 {
		i = slices.IndexFunc(members, func(r config.Replica) bool { return bytes.Equal(r.Permanent(), was.Permanent()) })
	}
	if i < 0 {
		return r, false
	}
	r = members[i]
	r.PeerAddress, r.ClientAddress = was.PeerAddress, was.ClientAddress
	return r, true
}
