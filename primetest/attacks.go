package primetest

import (
	"fmt"
	"slices"
	"strings"

	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/sim/attack"
)

// Attack makes a running replica Byzantine until it is killed. The replica signs its false messages with its real key.
// At most f replicas can be Byzantine at a time, and they collude.
//
// name is one of those that sim.Attacks lists, except "shared-key". Any other name fails the test with the list. For
// example:
//
//	mute           sends nothing
//	equivocate     sends conflicting requests, and is proven faulty
//	flood          floods its peers with messages
//	two-proposals  as leader, proposes conflicting orders, and is proven faulty and replaced
//	delay          as leader, delays proposals as long as it can without being replaced
//	delay=1s       as leader, delays each proposal by a second, and is replaced
//
// Join names with "+" to combine attacks. Most attacks act only while updates are submitted, and those on a replica's
// own requests, such as "equivocate", only on updates submitted at that replica. Attacks affect the protocol between
// replicas. To test a replica that returns false results to clients, let newApp return a faulty application for one ID.
func (c *Cluster[A]) Attack(id int, name string) {
	c.t.Helper()
	r, cfg := c.member(id).run.Load(), c.Config()
	b, err := findAttack(name, cfg.Rules)
	if err != nil {
		c.t.Fatalf("primetest: %v", err)
	}
	if !r.up() {
		c.t.Fatalf("primetest: cannot make r%d Byzantine: it is down; call Restart first", id)
	}
	if c.byzantine().With(group.ID(id)).Len() > cfg.F {
		c.t.Fatalf("primetest: cannot make r%d Byzantine: the cluster tolerates only f = %d; restart a Byzantine "+
			"replica, or raise f with WithSize\n%s", id, cfg.F, c)
	}
	r.attack.Store(&b)
	c.log.logger("test").Info("making a replica Byzantine", "replica", id, "attack", name)
	c.applyAttacks()
}

// AttackLeader calls [Cluster.Attack] for the current leader, and returns its ID. The attack stays with that replica
// when another one becomes the leader.
func (c *Cluster[A]) AttackLeader(name string) int {
	c.t.Helper()
	id := c.Leader()
	c.Attack(id, name)
	return id
}

// byzantine returns the running replicas that attack.
func (c *Cluster[A]) byzantine() (set group.Set) {
	for i, m := range *c.members.Load() {
		if r := m.run.Load(); r.up() && r.attack.Load() != nil {
			set = set.With(group.FromIndex(i))
		}
	}
	return set
}

// applyAttacks gives each Byzantine replica its attack and its current allies.
func (c *Cluster[A]) applyAttacks() {
	allies := c.byzantine()
	for id := range allies.All() {
		r := c.member(int(id)).run.Load()
		r.behaviour.Set(*r.attack.Load(), allies)
	}
}

// findAttack parses the name of an attack for a cluster with the given protocol version.
func findAttack(name string, rules int) (attack.Behaviour, error) {
	for part := range strings.SplitSeq(name, "+") {
		var problem string
		word, _, _ := strings.Cut(strings.TrimSpace(strings.ReplaceAll(part, "=", " ")), " ")
		if b, known := attack.Named(word); !known {
			problem = "is unknown"
		} else if problem = unsupported(b, rules); problem == "" {
			continue
		}
		return attack.Behaviour{}, fmt.Errorf("attack %.40q %s; use one of %s", word, problem,
			strings.Join(attackNames(rules), ", "))
	}
	return attack.Parse(name)
}

// unsupported says why a real replica cannot execute an attack; it is empty if one can.
func unsupported(b attack.Behaviour, rules int) string {
	switch {
	case b.Name == "shared-key":
		return "exists only in the simulator, where a replica can sign with the keys of others"
	case b.Rules > rules:
		return fmt.Sprintf("needs rules = %d, and the cluster has %d", b.Rules, rules)
	}
	return ""
}

// attackNames returns the supported attacks, sorted.
func attackNames(rules int) (names []string) {
	for _, b := range attack.Behaviours() {
		if unsupported(b, rules) == "" {
			names = append(names, b.Name)
		}
	}
	slices.Sort(names)
	return names
}
