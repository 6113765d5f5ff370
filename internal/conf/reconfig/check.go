package reconfig

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/proto/group"
)

// Check says why the change cannot follow the running configuration, whose operators are given. That the next one is
// valid by itself, and that this program knows its rules, was checked when the document was read. Whether Until has
// passed, only ordered time says.
func (d *Document) Check(running config.Cluster, operators Operators) error {
	c := &d.Change
	switch before := running.Digest(); {
	case c.Cluster != running.ID:
		return fault("cluster", "submit it to the cluster that it was created for",
			"the change is for cluster %x, but this is cluster %x", c.Cluster[:8], running.ID[:8])
	case c.Epoch != running.Epoch+1:
		return fault("epoch", "create the change again from the running "+config.ClusterFile,
			"the change begins epoch %d, but the current epoch is %d", c.Epoch, running.Epoch)
	case c.Before != before:
		return fault("before", "create the change again from the running "+config.ClusterFile,
			"the change is based on another configuration (%x) than the running one (%x)", c.Before[:8], before[:8])
	}
	switch {
	case c.Renewal != nil:
		return d.checkRenewal(running, operators)
	case c.Reset != nil:
		return d.checkReset(running, operators)
	}
	if err := d.CheckSigned(operators); err != nil {
		return err
	}
	if err := d.checkRebased(&running); err != nil {
		return err
	}
	g, err := running.Group()
	if err != nil {
		return err
	}
	if c.Survivors != nil {
		err = d.checkSurvivors(running, operators)
	} else if c.Next.Survivors != ([32]byte{}) {
		err = fault("next.survivors", "remove it", "it is valid only in a forced reconfiguration")
	} else {
		err = cmp.Or(checkAbsent(c.Absent, g), checkRemaining(running, c.Next, g))
	}
	if err != nil {
		return err
	}
	if c.Next.FormerF != 0 && c.Next.FormerF != FormerF(running, c.Next) {
		return fault("next.former_f", "create the change again with prime change", "it does not match the running epoch")
	}
	if c.Next.RulesSince != RulesSince(running, c.Next) {
		return fault("next.rules_since", "create the change again with prime change", "it does not match the running epoch")
	}
	if err := checkState(running, c.Next); err != nil {
		return err
	}
	if err := checkRoom(running, "create a new cluster"); err != nil {
		return err
	}
	return within("next", checkRoom(c.Next, "increase it, or the cluster can never be reconfigured again"))
}

// CheckSigned demands the signatures of enough operators, and no others.
func (d *Document) CheckSigned(operators Operators) error {
	return d.signatures.Check("signatures", d.signed().statement(), operators)
}

// SignerSet returns the sorted, concatenated keys that have signed d, or "" if no operators would accept its
// signatures. CheckSigned accepts either all or none of the copies of a change that have the same set.
func (d *Document) SignerSet() string {
	var keys []string
	for _, s := range d.signatures {
		keys = append(keys, string(s.operator))
	}
	slices.Sort(keys)
	keys = slices.Compact(keys)
	if len(keys) < len(d.signatures) || len(keys) > maxOperators || !d.signatures.Fit(d.signed().statement()) {
		return ""
	}
	return strings.Join(keys, "")
}

// checkAbsent demands that enough replicas vote.
func checkAbsent(absent []int, g group.Group) error {
	seen := map[int]bool{}
	for i, id := range absent {
		if id < 1 || id > g.N() || seen[id] {
			return fault(element("absent", i+1), fmt.Sprintf("list replicas of the running epoch, 1 to %d, each once", g.N()),
				"%d is not a replica, or is listed twice", id)
		}
		seen[id] = true
	}
	if rest := g.N() - len(seen); rest < g.Quorum() {
		return fault("absent", fmt.Sprintf("list at most %d replicas", g.N()-g.Quorum()),
			"%d replicas would be left to vote, but a reconfiguration needs %d", rest, g.Quorum())
	}
	return nil
}

// checkRemaining demands that a correct replica takes the cluster's state into the next epoch. Its key tells a replica:
// its id may change.
func checkRemaining(running, next config.Cluster, g group.Group) error {
	remaining := 0
	for _, r := range running.Replicas {
		if isMember(next, r) {
			remaining++
		}
	}
	// The new ones believe what f+1 of the next epoch say. Of those that remain, f may be faulty and k away.
	if need := g.OneCorrect() + g.K() + next.F; remaining < need {
		return fault("next.replica", "replace fewer replicas, or fewer keys, at once",
			"%d replicas of the running epoch remain, but %d are needed to preserve the state", remaining, need)
	}
	return nil
}

// isMember reports whether a replica is in a configuration. Its id may be another one there.
func isMember(c config.Cluster, r config.Replica) bool {
	return slices.ContainsFunc(c.Replicas, func(n config.Replica) bool { return n.PublicKey.Equal(r.PublicKey) })
}

// checkState demands that the state of the running epoch can go on in the next.
func checkState(running, next config.Cluster) error {
	old, then := max(running.Rules, 1), max(next.Rules, 1)
	switch {
	case running.Limits.CheckpointOrdinals == 0:
		return fault("limits.checkpoint_ordinals", "create a new cluster with checkpoints",
			"the running cluster has checkpoints disabled, but an epoch must end with one")
	case next.Reset != running.Reset:
		return fault("next.reset", "leave it as it is", "a reconfiguration cannot change the reset policy")
	case then < old:
		return fault("next.rules", fmt.Sprintf("leave it at %d", old), "the protocol version cannot go back from %d to %d",
			old, then)
	case then == 1 && running.Limits.Sessions != next.Limits.Sessions:
		return fault("next.limits.sessions", "change to rules 2 as well", "it cannot change under rules 1")
	case then == 1 && running.Limits.SessionWindow != next.Limits.SessionWindow:
		return fault("next.limits.session_window", "change to rules 2 as well", "it cannot change under rules 1")
	}
	return nil
}

// checkRoom demands that a decision is an update that the cluster takes.
func checkRoom(c config.Cluster, remedy string) error {
	g, err := c.Group()
	if err != nil {
		return err
	}
	if need := decisionSize(g.Quorum()); c.Limits.UpdateBytes < need {
		return fault("limits.update_bytes", remedy,
			"a reconfiguration certificate needs %d bytes, but updates are limited to %d", need, c.Limits.UpdateBytes)
	}
	return nil
}

// Follow checks changes that followed each other, the oldest first, and returns the configuration and the operators
// after them.
//
// It cannot tell whether the cluster has decided the changes: operators may have signed two for the same epoch. So ask
// f+1 replicas for them.
func Follow(from config.Cluster, operators Operators, chain []*Document) (config.Cluster, Operators, error) {
	for _, d := range chain {
		if err := d.Check(from, operators); err != nil {
			return from, operators, fmt.Errorf("change to epoch %d: %w", d.Change.Epoch, err)
		}
		from = d.Change.Next
		if d.Change.Reset == nil {
			operators = d.Change.Operators
		}
	}
	return from, operators, nil
}

// FollowUnsigned is Follow for somebody who does not know the operators. So nothing can be followed that they have to
// sign.
func FollowUnsigned(from config.Cluster, chain []*Document) (config.Cluster, error) {
	var unknown Operators
	if len(chain) > 0 && !slices.ContainsFunc(chain, (*Document).ByOperators) {
		unknown = chain[0].Change.Operators // what replicas alone decide leaves them as they are
	}
	next, _, err := Follow(from, unknown, chain)
	return next, err
}
