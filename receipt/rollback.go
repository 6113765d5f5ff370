package receipt

import (
	"slices"
	"sync"

	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/conf/succession"
)

// A real rollback can lack proof: earlier releases wrote none, few replicas may have survived, and a history can have
// gaps or forks. Verify therefore examines all supplied evidence, and not only the path to the signing keys. It ignores
// only evidence that it can refute, and changes that appear abandoned (docs/spec/receipt-format.md#rollbacks).

// rollbackCheck indexes a lineage and the supplied evidence.
type rollbackCheck struct {
	*lineage
	anchor    succession.Roster             // of Trust.Cluster
	operators map[string]reconfig.Operators // of all derived epochs, by their encoding
	proven    map[uint32]succession.Roster  // by epoch
	bases     map[[32]byte]bool             // the configurations on which operators have based a change
	listed    rosterSet                     // all supplied rosters; see listRollbacks
}

// unprovenRollback returns the roster of an epoch that may have begun without the update of r; nil if there is none.
func (l *lineage) unprovenRollback(t *Trust, r *Receipt) *succession.Roster {
	if doubt := firstUndoing(l.doubtful, r); doubt != nil {
		return doubt
	}
	changes := slices.Concat(t.Changes, r.Changes)
	e := evidenceOf(changes, false)
	check := sync.OnceValue(func() *rollbackCheck { return newRollbackCheck(l, t, e) })
	undoes := func(s succession.Roster) bool { return s.Cluster == r.Cluster && s.Undoes(r.Epoch, r.Ordinal) }
	for _, d := range e.Changes {
		if !rollsBack(d) {
			continue
		}
		if next := succession.RosterAfter(d); undoes(next) && check().credibleChange(d, next) {
			return &next
		}
	}
	for _, s := range independentRosters(changes) {
		if undoes(s.Roster) && check().credibleRoster(s) {
			return &s.Roster
		}
	}
	return nil
}

// independentRosters omits the unsigned rosters of rollbacks whose document is from the same source. A document from
// another source must not have that effect, or a presenter could hide a rollback by adding an invalid copy.
func independentRosters(changes []Change) (kept succession.Chain) {
	var sources []*rosters
	documented := map[*rosters]rosterSet{nil: {}}
	for _, c := range changes {
		if documented[c.rosters] == nil {
			sources, documented[c.rosters] = append(sources, c.rosters), rosterSet{}
		}
		if c.d != nil && rollsBack(c.d) {
			documented[c.rosters][string(succession.RosterAfter(c.d).Encode())] = true
		}
	}
	for _, source := range sources {
		for _, s := range source.chain {
			if len(s.Signatures) > 0 || !documented[source].has(s.Roster) {
				kept = append(kept, s)
			}
		}
	}
	return kept
}

func rollsBack(d *reconfig.Document) bool {
	return d.Change.Reset != nil || d.Change.Survivors != nil && d.Restored() == nil
}

func newRollbackCheck(l *lineage, t *Trust, e succession.Evidence) *rollbackCheck {
	c := &rollbackCheck{lineage: l, anchor: succession.RosterOf(&t.Cluster), listed: setOf(e.Rosters),
		operators: map[string]reconfig.Operators{}, proven: map[uint32]succession.Roster{}, bases: map[[32]byte]bool{}}
	followed := map[[32]byte]bool{}
	for _, epoch := range l.epochs {
		followed[epoch.Change] = epoch.Kind == succession.Ordinary
	}
	for _, r := range l.begun {
		if c.proven[r.Epoch].Kind == succession.Unknown {
			c.proven[r.Epoch] = r
		}
	}
	if o, _ := t.operators(); o != nil { // newLineage has validated them
		c.operators[string(o.Encode())] = *o
	}
	for _, d := range e.Changes {
		if followed[d.Digest()] {
			c.operators[string(d.Change.Operators.Encode())] = d.Change.Operators
		}
	}
	for _, d := range e.Changes {
		if d.ByOperators() && c.signedByOperators(d) {
			c.bases[d.Original().Change.Before] = true
		}
	}
	return c
}

func (c *rollbackCheck) signedByOperators(d *reconfig.Document) bool {
	signers := d.Signers()
	for _, o := range c.operators {
		if countSigners(o.Keys, signers) >= o.Quorum {
			return true
		}
	}
	return false
}

// credibleChange reports whether a forced reconfiguration or reset, whose roster is next, may have taken effect.
func (c *rollbackCheck) credibleChange(d *reconfig.Document, next succession.Roster) bool {
	begun := d.Completed() || c.listed.has(next) || c.bases[next.Config] || c.proven[next.Epoch].Config == next.Config
	if d.Change.Reset != nil { // a valid one that directly follows the anchor has been proven
		return (begun || !provesMembers(d)) && !c.contradicted(next) && d.Change.Before != c.anchor.Config
	}
	switch signed := c.signedByOperators(d); {
	case signed && begun: // another change for its epoch may be from the replicas that were lost
		return true
	case c.contradicted(next), !begun && succession.LacksCompletion(d):
		return false
	case signed:
		return true
	}
	// Unknown signers refute nothing, even directly after the anchor: the trusted operators may be their successors, as
	// those beside a cluster.toml.epoch-N often are.
	return d.Change.Next.Survivors == d.Change.Survivors.Digest &&
		d.CheckSigned(d.Change.Operators) == nil // a forced reconfiguration keeps the operators
}

// credibleRoster reports whether the epoch of a roster may have begun.
func (c *rollbackCheck) credibleRoster(s succession.Signed) bool {
	signers := succession.Roster{Cluster: s.Cluster, Keys: c.anchor.Keys} // one suffices: it may be the only survivor
	switch {
	case c.contradicted(s.Roster):
		signers.F, signers.Keys = c.proven[s.Epoch].F, c.proven[s.Epoch].Keys
	case len(s.Signatures) == 0, s.Epoch != c.anchor.Epoch+1: // its signers may be lost, or unknown
		return true
	}
	_, err := signers.Next(s)
	return err == nil
}

// contradicted reports whether another change is proven to have begun the epoch of r.
func (c *rollbackCheck) contradicted(r succession.Roster) bool {
	proven, ok := c.proven[r.Epoch]
	return ok && (proven.Config != r.Config || proven.Kind != succession.Unknown && !proven.Equal(r))
}

// listRollbacks adds the missing rosters of the rollbacks up to an epoch, without signatures. They record that a source
// has these changes in its history, which distinguishes them from abandoned files.
func listRollbacks(e *succession.Evidence, upTo uint32) {
	listed := setOf(e.Rosters)
	for _, d := range e.Changes {
		if !rollsBack(d) || d.Completed() || d.Change.Epoch > upTo {
			continue
		}
		if r := succession.RosterAfter(d); !listed.has(r) {
			e.Rosters = append(e.Rosters, succession.Signed{Roster: r})
		}
	}
}

// rosterSet is a set of rosters, without their signatures.
type rosterSet map[string]bool

func setOf(chain succession.Chain) rosterSet {
	set := rosterSet{}
	for _, s := range chain {
		set[string(s.Encode())] = true
	}
	return set
}

func (s rosterSet) has(r succession.Roster) bool { return s[string(r.Encode())] }
