package config

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/sys/address"
	"github.com/primebft/prime/internal/sys/textfile"
)

// Edits are what the next configuration of a running cluster has that the running one does not.
//
// A key that RemoveClients, RemoveReaders or clients=none removes is revoked: it leaves both lists. AddClients and
// AddReaders apply afterwards, so they can grant it one right again. readers=none is refused if it removes a key that
// is a client, unless that key is in RemoveClients or AddClients.
type Edits struct {
	Settings      []string   // "limits.sessions=20000", as cluster.toml names them; clients=any; r2.peers=host:port
	AddClients    [][32]byte // public keys
	RemoveClients [][32]byte
	Add           []Replica  // from the public files that prime keygen wrote
	Replace       []Replica  // likewise: each takes the place of the replica that has its id
	Remove        []int      // ids
	AddReaders    [][32]byte // public keys
	RemoveReaders [][32]byte
}

// Edit is the configuration c with the edits. What cannot be is an error, a *Problem for each fault. The replicas' ids
// stay 1 to n: the last ones take the numbers of those that were removed. The epoch stays as it is: a change raises it.
func (c Cluster) Edit(e Edits) (Cluster, error) {
	before := c
	c.Clients, c.Readers, c.Replicas = slices.Clone(c.Clients), slices.Clone(c.Readers), slices.Clone(c.Replicas)
	c.Survivors, c.BegunBy, c.RotatedFrom = [32]byte{}, [32]byte{}, [32]byte{} // the next epoch begins in another way
	c.FormerF = 0
	var problems []*Problem
	for _, text := range e.Settings {
		problems = append(problems, c.change(text)...)
	}
	problems = append(problems, c.editRights(&before, e)...)
	problems = append(problems, c.editReplicas(e)...)
	if len(problems) > 0 {
		return Cluster{}, join(problems)
	}
	c.adoptRates(before, e.Settings)
	if p := cmp.Or(c.misfit(), c.keepShares(before), c.slowEnd(before), c.overfull(before)); p != nil {
		return Cluster{}, p
	}
	if c.Limits.CheckpointOrdinals == 0 {
		return Cluster{}, fault("limits.checkpoint_ordinals", "write a number of ordinals",
			"reconfiguration requires checkpoints, so no later change would be possible")
	}
	err := cmp.Or(c.Validate(), before.CheckApplicationVersion(c), CheckNewKeys(c.PublicKeys(), before.PublicKeys()))
	if err != nil {
		return Cluster{}, err
	}
	if p := c.cutOff(); p != nil {
		return Cluster{}, p
	}
	return c, nil
}

// CheckApplicationVersion returns a *Problem if next has a lower ApplicationVersion than c. The state may contain data
// that an earlier version does not know, so replicas that returned to an earlier binary would diverge.
func (c Cluster) CheckApplicationVersion(next Cluster) error {
	if next.ApplicationVersion >= c.ApplicationVersion {
		return nil
	}
	return fault("application_version", "release the earlier behavior as a higher version, or restore an earlier backup",
		"it cannot be lowered from %d to %d, because the state may contain data of version %[1]d",
		c.ApplicationVersion, next.ApplicationVersion)
}

// fixedSettings are those that no edit can change, and what there is to do instead.
var fixedSettings = map[string]string{
	"id":    "create a new cluster with prime init to get another id",
	"epoch": "omit it: every change increments it",

	"survivors": "leave it out: prime change --survivors sets it",
	"begun_by":  "omit it: every change sets it",
	"reset":     "make a new cluster of ephemeral replicas with prime init --reset",

	"rotated_from": "omit it: key rotations set it",
	"rules_since":  "omit it: a change of rules sets it",
	"former_f":     "omit it: prime change sets it",
}

// change sets one setting, written as name=value.
func (c *Cluster) change(text string) []*Problem {
	name, written, ok := strings.Cut(text, "=")
	name, written = strings.TrimSpace(name), strings.TrimSpace(written)
	if !ok {
		return []*Problem{fault("", "write it as name=value, for example limits.sessions=20000",
			"%q is not a setting", short(text))}
	}
	for _, r := range []right{c.clients(), c.readers()} {
		if name == r.name {
			return r.set(written)
		}
	}
	if c.move(name, written) {
		return nil
	}
	known := []string{"clients", "readers"}
	for _, s := range clusterSettings {
		if s.offered() {
			known = append(known, s.path())
		}
		if s.path() != name {
			continue
		}
		if remedy, fixed := fixedSettings[name]; fixed {
			return []*Problem{fault(name, remedy, "it cannot change in a running cluster")}
		}
		if p := set(s.at(c), written); p != nil {
			p.Field = name
			return []*Problem{p}
		}
		return nil
	}
	remedy := "prime config show lists the cluster settings"
	if near := textfile.Nearest(name, known); near != "" {
		remedy = fmt.Sprintf("did you mean %s?", near)
	} else if slices.ContainsFunc(nodeSettings, func(s setting[Node]) bool { return s.path() == name }) {
		remedy = "it is a local setting: edit each replica's " + NodeFile
	}
	return []*Problem{fault(short(name), remedy, "there is no such cluster setting")}
}

// move changes an address of a replica: r2.peers or r2.clients.
func (c *Cluster) move(name, address string) bool {
	for i := range c.Replicas {
		r := &c.Replicas[i]
		switch name {
		case fmt.Sprintf("r%d.peers", r.ID):
			r.PeerAddress = address
			return true
		case fmt.Sprintf("r%d.clients", r.ID):
			r.ClientAddress = address
			return true
		}
	}
	return false
}

// set gives a setting the value that a command line has for it, where numbers and words look alike.
func set(v value, written string) *Problem {
	if i, err := strconv.ParseInt(written, 10, 64); err == nil && v.set(i) == nil {
		return nil
	}
	if b, err := strconv.ParseBool(written); err == nil && v.set(b) == nil {
		return nil
	}
	return v.set(written)
}

// editReplicas removes, replaces and adds replicas, and closes the gaps between their ids.
func (c *Cluster) editReplicas(e Edits) []*Problem {
	members := map[int]Replica{}
	for _, r := range c.Replicas {
		members[r.ID] = r
	}
	var problems []*Problem
	leave := func(id int, remedy string) {
		if _, there := members[id]; !there {
			problems = append(problems, fault("replica", remedy, "r%d is not a replica of this cluster", id))
		}
		delete(members, id)
	}
	for _, id := range e.Remove {
		leave(id, fmt.Sprintf("give each of r1 to r%d at most once", len(c.Replicas)))
	}
	for _, r := range e.Replace {
		leave(r.ID, "add the replica instead of replacing it")
	}
	fresh := slices.Concat(e.Replace, e.Add)
	for _, r := range fresh {
		if _, taken := members[r.ID]; taken {
			problems = append(problems, fault("replica", "replace it, or generate the new key with another --id",
				"r%d already exists", r.ID))
		}
		r.DealingKey = nil // it is for prime deal
		members[r.ID] = r
	}
	if len(problems) > 0 {
		return problems
	}
	n, ids := len(members), slices.Sorted(maps.Keys(members))
	for _, r := range fresh {
		if r.ID > n {
			problems = append(problems, fault("replica", "generate its key with the next free --id",
				"the cluster would have %d replicas, so r%d is out of range", n, r.ID))
		}
	}
	c.Replicas = nil
	for id := 1; id <= n; id++ {
		r, there := members[id]
		if !there { // as many ids are above n as are free below
			r = members[ids[len(ids)-1]]
			ids = ids[:len(ids)-1]
		}
		r.ID = id
		c.Replicas = append(c.Replicas, r)
	}
	return problems
}

// misfit finds that f and k are not for as many replicas as there are.
func (c *Cluster) misfit() *Problem {
	g, err := c.Group()
	n := len(c.Replicas)
	if err != nil || g.N() == n {
		return nil // Validate judges f and k by themselves
	}
	choices := []string{fmt.Sprintf("have %d replicas", g.N())}
	keeps := false
	choose := func(size int, wanted func(group.Group) bool) {
		for _, other := range groups(size) {
			if wanted(other) {
				choices = append(choices, fmt.Sprintf("%d with f=%d k=%d", size, other.F(), other.K()))
				keeps = keeps || other.F() == c.F
			}
		}
	}
	choose(n, func(group.Group) bool { return true })
	if !keeps {
		choose(n+1, func(other group.Group) bool { return other.F() == c.F && other != g })
	}
	return fault("replica", strings.Join(choices, ", or "), "f = %d and k = %d need %d replicas, and there would be %d",
		c.F, c.K, g.N(), n)
}

// mostFilled is how many ordinals a cluster may have to fill before its epoch can end.
const mostFilled = 10_000

// slowEnd refuses rare checkpoints under rules 1, where a change pauses updates until the next scheduled checkpoint.
func (c *Cluster) slowEnd(before Cluster) *Problem {
	most := max(mostFilled, before.Limits.CheckpointOrdinals)
	if c.Rules > ReleaseRules || c.Limits.CheckpointOrdinals <= most {
		return nil
	}
	return fault("limits.checkpoint_ordinals", fmt.Sprintf("set rules=%d as well, or write at most %d", NewestRules, most),
		"under rules 1, the next change would pause updates for up to %d ordinals", c.Limits.CheckpointOrdinals)
}

// largestEdited leaves room below maxFile for the keys that rotations add, and for both texts of a rebased change.
const largestEdited = maxFile - 128*kib

// overfull refuses more keys in a configuration that a key rotation could then make too large to be read.
func (c *Cluster) overfull(before Cluster) *Problem {
	keys := func(c *Cluster) int { return len(c.Clients) + len(c.Readers) + len(c.Replicas) }
	if keys(c) <= keys(&before) || len(c.EncodeSigned()) <= largestEdited {
		return nil
	}
	return fault("clients", "remove clients or readers, or let processes share a key",
		"with %d keys, %s would be larger than %s", keys(c), ClusterFile, sizeText(largestEdited))
}

// cutOff finds replicas that only their own machine can reach in a cluster of several machines.
func (c *Cluster) cutOff() *Problem {
	local := func(r Replica) bool { return address.Loopback(r.PeerAddress) }
	i := slices.IndexFunc(c.Replicas, local)
	if i < 0 || !slices.ContainsFunc(c.Replicas, func(r Replica) bool { return !local(r) }) {
		return nil
	}
	return fault(fmt.Sprintf("r%d.peers", c.Replicas[i].ID),
		"pass a reachable address to prime keygen with --host",
		"%s cannot be reached from the other replicas' machines", c.Replicas[i].PeerAddress)
}

// keepShares finds key shares that would not fit any more: no cluster makes new ones while it runs.
func (c *Cluster) keepShares(before Cluster) *Problem {
	same := c.F == before.F && c.K == before.K && slices.EqualFunc(c.Replicas, before.Replicas, func(a, b Replica) bool {
		return a.PublicKey.Equal(b.PublicKey)
	})
	switch {
	case !c.threshold():
		for i := range c.Replicas {
			c.Replicas[i].ShareKey = nil
		}
	case !before.threshold():
		return fault("proof", "leave it at list, or make a new cluster",
			"%q needs key shares, which only new clusters get", c.Proof)
	case !same:
		return fault("proof", "set proof=list, too", "key shares are valid only for the current replicas, f and k")
	}
	return nil
}
