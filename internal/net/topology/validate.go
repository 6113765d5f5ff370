package topology

import (
	"crypto/ed25519"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/sys/address"
)

const (
	// maxSerial is the largest serial number that operators can sign.
	maxSerial = 1 << 31
	// maxProblems is how many faults of one topology are named.
	maxProblems = 100

	leastRate, mostRate = 64_000, 1_000_000_000_000 // bits/s

	serialForm = "write a number from 1, higher than that of the previous topology"
)

// Validate names every fault of a topology. Signatures are another matter.
func (t *Topology) Validate() error { return join(t.problems()) }

func (t *Topology) problems() []*config.Problem {
	if p := t.tooLarge(); p != nil {
		return []*config.Problem{p}
	}
	v := &validation{topology: t, seen: map[string]string{}}
	if f := address.CheckName(t.Name); f != nil {
		v.blame("name", f.Remedy, "%s", f.What)
	}
	if t.Network == [32]byte{} {
		v.blame("network", "write 64 random hexadecimal digits, or let prime topology generate it",
			"it is missing or all zero")
	}
	if t.Serial < 1 || t.Serial > maxSerial {
		v.blame("serial", serialForm, "it is %d", t.Serial)
	}
	v.sites()
	v.nodes()
	v.links()
	return v.problems
}

// tooLarge is the fault of a topology with more sites or nodes than there can be: too many to look at each.
func (t *Topology) tooLarge() *config.Problem {
	if sites, nodes := len(t.Sites), len(t.Nodes); max(sites, nodes) > MaxNodes {
		return fault("", fmt.Sprintf("a network has at most %d of each", MaxNodes),
			"there are %d sites and %d nodes", sites, nodes)
	}
	return nil
}

// validation collects the faults of a topology.
type validation struct {
	topology *Topology
	problems []*config.Problem
	seen     map[string]string // what may be there once, and the field that has it
}

func (v *validation) blame(field, remedy, format string, args ...any) {
	if len(v.problems) < maxProblems {
		v.problems = append(v.problems, fault(field, remedy, format, args...))
	}
}

// once demands that a field says something that no other one says.
func (v *validation) once(field, remedy, what string) {
	if first, ok := v.seen[what]; ok {
		v.blame(field, remedy, "%s is in %s already", what, first)
		return
	}
	v.seen[what] = field
}

func (v *validation) sites() {
	for i, s := range v.topology.Sites {
		at := element("site", i)
		if f := address.CheckName(s.Name); f != nil {
			v.blame(at+".name", f.Remedy, "%s", f.What)
			continue
		}
		v.once(at+".name", "give each site a name of its own", "site "+s.Name)
		for _, r := range s.Replicas {
			if r < 1 || r > group.MaxReplicas {
				v.blame(at+".replicas", fmt.Sprintf("write the ids of replicas, 1 to %d", group.MaxReplicas),
					"%d is not one", r)
				continue
			}
			v.once(at+".replicas", "name each replica at one site", fmt.Sprintf("replica %d", r))
		}
		if len(v.topology.NodesOf(s.Name)) == 0 {
			v.blame(at, "add a node with site = \""+s.Name+"\"", "no node is at site %s", s.Name)
		}
	}
}

func (v *validation) nodes() {
	if len(v.topology.Nodes) == 0 {
		v.blame("node", fmt.Sprintf("write [[node]] above each of 1 to %d nodes", MaxNodes), "there is no node")
	}
	for i, n := range v.topology.Nodes {
		at := element("node", i)
		if n.ID < 1 || n.ID > MaxNodes {
			v.blame(at+".id", fmt.Sprintf("write a number from 1 to %d", MaxNodes), "it is %d", n.ID)
		} else {
			v.once(at+".id", "give each node an id of its own", fmt.Sprintf("node %d", n.ID))
		}
		if v.topology.Site(n.Site) == nil {
			v.blame(at+".site", "write the name of one of the sites", "there is no site %.80q", n.Site)
		}
		if len(n.Addresses) < 1 || len(n.Addresses) > maxAddresses {
			v.blame(at+".addresses", `write one, like ["192.0.2.7:8300"]`, "there are %d addresses", len(n.Addresses))
		}
		for _, a := range n.Addresses {
			if f := address.Check(a); f != nil {
				v.blame(at+".addresses", f.Remedy, "%s", f.What)
				continue
			}
			v.once(at+".addresses", "give each node addresses of its own", "address "+address.Same(a))
		}
		if len(n.PublicKey) != ed25519.PublicKeySize || [32]byte(n.PublicKey) == [32]byte{} {
			v.blame(at+".public_key", "write the 64 hexadecimal digits of the node's public key",
				"it is missing or all zero")
		} else {
			v.once(at+".public_key", "give each node a key of its own",
				fmt.Sprintf("key %x", []byte(n.PublicKey[:8])))
		}
	}
}

func (v *validation) links() {
	for i, l := range v.topology.Links {
		at := element("link", i)
		for _, id := range []int{l.A, l.B} {
			if !v.hasNode(id) {
				v.blame(at+".nodes", "write the ids of two nodes of this file", "there is no node %d", id)
			}
		}
		if l.A == l.B {
			v.blame(at+".nodes", "write two different nodes", "it joins node %d with itself", l.A)
		}
		v.once(at+".nodes", "write it once: it works in both directions",
			fmt.Sprintf("the link between %d and %d", l.A, l.B))
		v.line(at, l.Least, l.Rate)
	}
}

// line checks what a link is like.
func (v *validation) line(at string, least time.Duration, rate int64) {
	if least < time.Microsecond || least > MaxWeight {
		v.blame(at+".least_weight", "write the minimum one-way latency, like \"4ms\", up to "+
			MaxWeight.String(), "it is %v", least)
	}
	if rate != 0 && (rate < leastRate || rate > mostRate) {
		v.blame(at+".rate_bits", fmt.Sprintf("write bits per second, from %d to %d, or leave it out",
			leastRate, mostRate), "it is %d", rate)
	}
}

// hasNode is Topology.Node for nodes in any order.
func (v *validation) hasNode(id int) bool {
	return slices.ContainsFunc(v.topology.Nodes, func(n Node) bool { return n.ID == id })
}

// Follows says why the topology cannot take the place of another one, which a node has; nil if it can.
func (t *Topology) Follows(before *Topology) error {
	switch {
	case t.Network != before.Network:
		return fault("network", "give it to the nodes of its own network",
			"it is for network %x, and this is %x", t.Network[:8], before.Network[:8])
	case t.Serial < before.Serial:
		return fault("serial", "give the newest one", "serial %d is older than %d, which the node has",
			t.Serial, before.Serial)
	case t.Serial == before.Serial && t.Digest() != before.Digest():
		return fault("serial", fmt.Sprintf("write %d, and have the operators sign it again", t.Serial+1),
			"the node has another topology with serial %d", t.Serial)
	}
	return nil
}

// fault is one thing that is wrong: the field, what to do, and what is wrong with it.
func fault(field, remedy, format string, args ...any) *config.Problem {
	return &config.Problem{Field: field, What: fmt.Sprintf(format, args...), Remedy: remedy}
}

// element is the name of the table at position i of a list: files count from 1.
func element(list string, i int) string { return fmt.Sprintf("%s[%d]", list, i+1) }

func join(problems []*config.Problem) error {
	errs := make([]error, len(problems))
	for i, p := range problems {
		errs[i] = p
	}
	return errors.Join(errs...)
}
