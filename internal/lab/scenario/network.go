package scenario

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Network is what a script can name of an overlay network: n3 is a node, and a partition may have the names
// of sites.
type Network struct {
	Nodes  []int                   // ids
	Sites  map[string]NetworkSite  // by name
	Attack func(what string) error // judges what "attack n3" is given; its text names the remedy
}

// NetworkSite is who is at a site.
type NetworkSite struct{ Nodes, Replicas []int }

// OfNetwork reports whether an event is about nodes, or their links.
func (e *Event) OfNetwork() bool { return len(e.Nodes) > 0 || len(e.Apart) > 0 }

// ofNetwork reads what follows the verb if it names nodes or sites; done is false if it does not.
func (e *Event) ofNetwork(words []string, rules *Rules) (done bool, err error) {
	net := rules.Network
	if net == nil || len(words) == 0 {
		return false, nil
	}
	switch e.Verb {
	case Kill, Pause, Resume, Restart, Attack:
		if !namesNode(words[0]) {
			return false, nil
		}
		if e.Nodes, err = net.nodes(words[0]); err != nil {
			return true, err
		}
		switch {
		case e.Verb != Attack && len(words) != 1:
			err = fmt.Errorf("%s takes one list of nodes", e.Verb)
		case e.Verb == Attack && len(words) != 2:
			err = errors.New("attack takes a list of nodes and an attack")
		case e.Verb == Attack:
			if e.What = words[1]; e.What != NoAttack {
				err = net.Attack(e.What)
			}
		}
		return true, err
	case Link:
		return e.ofNodeLinks(words, rules)
	case Partition:
		return e.ofSites(words, net)
	}
	return false, nil
}

// ofNodeLinks reads a change of links between nodes.
func (e *Event) ofNodeLinks(words []string, rules *Rules) (done bool, err error) {
	from, to, _ := strings.Cut(words[0], ">")
	from, both := strings.CutSuffix(from, "<")
	if !namesNode(from) && !namesNode(to) {
		return false, nil
	}
	e.Both = both
	if e.Nodes, err = rules.Network.nodes(from); err != nil {
		return true, err
	}
	if e.OtherNodes, err = rules.Network.nodes(to); err != nil {
		return true, err
	}
	e.What = strings.Join(words[1:], " ")
	return true, rules.Settings(e.What)
}

// ofSites reads a partition between sites. It cuts the links between their nodes, and so off the replicas
// there.
func (e *Event) ofSites(words []string, net *Network) (done bool, err error) {
	if len(words) != 1 {
		return false, nil
	}
	rest := slices.Clone(net.Nodes)
	for _, part := range strings.Split(words[0], "|") {
		var group Targets
		var nodes []int
		for _, name := range strings.Split(part, ",") {
			site, ok := net.Sites[name]
			switch {
			case !ok && len(e.Apart) == 0 && len(nodes) == 0:
				return false, nil // of replicas
			case !ok:
				return true, fmt.Errorf("there is no site %q: name only sites, or only replicas", short(name))
			case slices.ContainsFunc(site.Nodes, func(id int) bool { return !slices.Contains(rest, id) }):
				return true, fmt.Errorf("%s is in two groups", name)
			}
			for _, id := range site.Replicas {
				group = append(group, Target{ID: id})
			}
			nodes = append(nodes, site.Nodes...)
			rest = slices.DeleteFunc(rest, func(id int) bool { return slices.Contains(site.Nodes, id) })
		}
		e.Groups, e.Apart = append(e.Groups, group), append(e.Apart, nodes)
	}
	if len(rest) > 0 {
		e.Apart = append(e.Apart, rest)
	}
	return true, nil
}

// namesNode reports whether a list begins with a node.
func namesNode(list string) bool {
	return len(list) > 1 && list[0] == 'n' && list[1] >= '0' && list[1] <= '9'
}

// nodes reads a list of nodes, or "all".
func (n *Network) nodes(list string) (ids []int, err error) {
	if list == string(All) {
		return n.Nodes, nil
	}
	for _, word := range strings.Split(list, ",") {
		id, err := strconv.Atoi(strings.TrimPrefix(word, "n"))
		if err != nil || word != "n"+strconv.Itoa(id) || !slices.Contains(n.Nodes, id) {
			return nil, fmt.Errorf("%q is not a node of the topology", short(word))
		}
		ids = append(ids, id)
	}
	return ids, nil
}
