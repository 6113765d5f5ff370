package succession

import (
	"bytes"
	"slices"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
)

// Witnesses are the replicas that can confirm that the last change of a chain has begun its epoch. Valid signatures do
// not prove that: a Byzantine replica may have kept a change that was refused, or never decided.
type Witnesses struct {
	members        []witness // of the last epoch
	anchorF, lastF int

	anchor   *config.Cluster
	last     *reconfig.Document
	provable bool // the last change by operators is an ordinary one
	proven   bool // see Prove

	completed *Witnesses // see WitnessesUnder
}

// witness is a member of an epoch in a chain.
type witness struct {
	config.Replica                 // with the addresses that operators signed last, or else those in the anchor
	inAnchor       *config.Replica // nil if it joined later
}

// WitnessesOf traces the members of the anchor, which is the configuration that the caller trusts, through a chain
// that reconfig.Follow has accepted.
func WitnessesOf(anchor *config.Cluster, chain ...*reconfig.Document) *Witnesses {
	w := &Witnesses{anchorF: anchor.F, anchor: anchor}
	for _, r := range anchor.Replicas {
		w.members = append(w.members, witness{r, &r})
	}
	for _, d := range chain {
		var next []witness
		for _, r := range d.Change.Next.Replicas {
			next = append(next, w.successor(d, r))
		}
		w.members, w.lastF, w.last = next, d.Change.Next.F, d
		if d.ByOperators() {
			w.provable = d.Change.Survivors == nil
		}
	}
	return w
}

// successor traces a member of the epoch that d begins. Operators can change IDs, and a rotation can change both keys.
func (w *Witnesses) successor(d *reconfig.Document, r config.Replica) witness {
	for _, was := range w.members {
		switch {
		case d.ByOperators() && sameKeys(was.Replica, r):
			return witness{r, was.inAnchor}
		case !d.ByOperators() && was.ID == r.ID: // no signature covers the addresses in d
			r.PeerAddress, r.ClientAddress = was.PeerAddress, was.ClientAddress
			return witness{r, was.inAnchor}
		}
	}
	return witness{Replica: r}
}

// sameKeys includes the identity key, because its holder can replace the session key.
func sameKeys(a, b config.Replica) bool {
	return a.PublicKey.Equal(b.PublicKey) && bytes.Equal(a.Permanent(), b.Permanent()) &&
		bytes.Equal(a.DeviceKey, b.DeviceKey)
}

// contacts returns the witness once for each of its known addresses.
func (m *witness) contacts() []config.Replica {
	r, was := m.Replica, m.inAnchor
	if was == nil || was.PeerAddress == r.PeerAddress && was.ClientAddress == r.ClientAddress {
		return []config.Replica{r}
	}
	r.PeerAddress, r.ClientAddress = was.PeerAddress, was.ClientAddress
	return []config.Replica{m.Replica, r}
}

// Contacts returns the addresses to ask, each with the key that must answer there. A replica can appear twice.
func (w *Witnesses) Contacts() (all []config.Replica) {
	for i := range w.members {
		all = append(all, w.members[i].contacts()...)
	}
	return all
}

// ProofStart returns the roster from which Prove needs a chain, and whether one can help. It cannot if operators have
// changed nothing, because all members are witnesses then. Nor can it after a forced reconfiguration, whose new members
// may run although it was abandoned.
func (w *Witnesses) ProofStart() (start Roster, useful bool) {
	if w.completed != nil { // the rosters may have a gap before it
		return w.completed.ProofStart()
	}
	return MembersOf(w.anchor), w.provable
}

// Prove reports whether signed rosters lead from ProofStart to the last change. If so, Confirm also counts the members
// that joined after the anchor.
func (w *Witnesses) Prove(rosters Chain) bool {
	if w.completed != nil && w.completed.Prove(rosters) {
		return true
	}
	if len(rosters) == 0 || !w.provable || !rosters[len(rosters)-1].Equal(RosterAfter(w.last)) {
		return false
	}
	_, err := MembersOf(w.anchor).Follow(rosters)
	w.proven = w.proven || err == nil
	return err == nil
}

// Confirm reports whether the last epoch has begun. says reports whether one of the Contacts has stated that.
//
// More than the anchor's f of its own members must say so, because an abandoned change can have a smaller f, and its
// new members repeat what a single peer tells them. The last epoch's threshold applies too, because f may have grown.
func (w *Witnesses) Confirm(says func(config.Replica) bool) bool {
	if w.completed != nil && w.completed.Confirm(says) {
		return true
	}
	ofAnchor, ofLast := 0, 0
	for i := range w.members {
		m := &w.members[i]
		if !slices.ContainsFunc(m.contacts(), says) {
			continue
		}
		if ofLast++; m.inAnchor != nil || w.proven {
			ofAnchor++
		}
	}
	return ofAnchor > w.anchorF && ofLast > w.lastF
}
