package receipt

import (
	"crypto/ed25519"
	"slices"
	"sync"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/conf/succession"
	"github.com/primebft/prime/internal/proto/feature"
)

// A real rollback can lack proof: earlier releases wrote none, few replicas may have survived, and a history can have
// gaps or forks. Verify therefore examines all supplied evidence, and not only the path to the signing keys. It ignores
// forgeries, and changes that appear abandoned (docs/spec/receipt-format.md#rollbacks).

// rollbackCheck indexes a lineage and the supplied evidence.
type rollbackCheck struct {
	*lineage
	members   map[[32]byte]bool             // the session keys of all derived epochs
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
	e := evidenceOf(slices.Concat(t.Changes, r.Changes), false)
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
	for _, s := range e.Rosters {
		if undoes(s.Roster) && check().credibleRoster(s) {
			return &s.Roster
		}
	}
	return nil
}

func rollsBack(d *reconfig.Document) bool {
	return d.Change.Reset != nil || d.Change.Survivors != nil && d.Restored() == nil
}

func newRollbackCheck(l *lineage, t *Trust, e succession.Evidence) *rollbackCheck {
	c := &rollbackCheck{lineage: l, members: map[[32]byte]bool{}, operators: map[string]reconfig.Operators{},
		proven: map[uint32]succession.Roster{}, bases: map[[32]byte]bool{}, listed: setOf(e.Rosters)}
	followed := map[[32]byte]bool{}
	for _, epoch := range l.epochs {
		followed[epoch.Change] = epoch.Kind == succession.Ordinary
		for _, key := range epoch.Keys {
			c.members[[32]byte(key)] = true
		}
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
	if d.Change.Reset != nil {
		return (begun || !feature.ProvenMembers.In(d.Change.Next.Rules)) && !c.contradicted(next) && c.validReset(d)
	}
	switch signed := c.signedByOperators(d); {
	case signed && begun: // another change for its epoch may be from the replicas that were lost
		return true
	case c.contradicted(next), !begun && succession.LacksCompletion(d):
		return false
	case signed:
		return true
	}
	unknownOperators := len(c.operators) == 0 || next.Epoch <= c.epochs[0].Epoch
	return unknownOperators && d.Change.Next.Survivors == d.Change.Survivors.Digest &&
		d.CheckSigned(d.Change.Operators) == nil
}

// validReset reports whether a quorum of known members has signed a reset.
func (c *rollbackCheck) validReset(d *reconfig.Document) bool {
	before := c.named[d.Change.Before]
	unknown := func(r config.Replica) bool { return !c.members[[32]byte(r.PublicKey)] }
	return before != nil && !slices.ContainsFunc(before.Replicas, unknown) && succession.Permits(before, nil, d) == nil
}

// credibleRoster reports whether a known member has signed a roster: it may be the only survivor. To contradict a
// proven epoch, more than f members of that epoch must have signed.
func (c *rollbackCheck) credibleRoster(s succession.Signed) bool {
	signers := succession.Roster{Cluster: s.Cluster}
	for _, one := range s.Signatures {
		if c.members[one.Key] {
			signers.Keys = append(signers.Keys, ed25519.PublicKey(one.Key[:]))
		}
	}
	if c.contradicted(s.Roster) {
		signers.F, signers.Keys = c.proven[s.Epoch].F, c.proven[s.Epoch].Keys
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
