package topology

import (
	"cmp"
	"crypto/ed25519"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/tomlfile"
	"github.com/primebft/prime/internal/sys/address"
)

const (
	// basePort is where the first node of a host listens. Replicas use lower ports on the same machine.
	basePort = 8300
	// insideWeight is the least weight of a link inside a site, and betweenWeight that of one between two,
	// unless a plan says it.
	insideWeight  = 100 * time.Microsecond
	betweenWeight = time.Millisecond
)

// Plan is a network as people think of it: sites, the hosts of their nodes, and how far the sites are from each
// other.
type Plan struct {
	Name    string
	Least   time.Duration // least weight between sites about which Between says nothing; 0: 1 ms
	Sites   []PlannedSite
	Between []Between // later ones hold
}

// PlannedSite is a site with a node at each of its hosts.
type PlannedSite struct {
	Name     string
	Replicas []int
	Hosts    []string // addresses or names, with or without a port
}

// Between is how far two sites are from each other.
type Between struct {
	Sites [2]string
	Least time.Duration
	Rate  int64
}

// planText is a plan as a file has it.
type planText struct {
	Name    string            `toml:"name"`
	Least   tomlfile.Duration `toml:"least_weight"`
	Site    []planSite        `toml:"site"`
	Between []planBetween     `toml:"between"`
}

type planSite struct {
	Name     string   `toml:"name"`
	Replicas []int    `toml:"replicas"`
	Hosts    []string `toml:"hosts"`
}

type planBetween struct {
	Sites []string          `toml:"sites"`
	Least tomlfile.Duration `toml:"least_weight"`
	Rate  int64             `toml:"rate_bits"`
}

// ParsePlan reads the text of a plan; name is the file's in messages. The result is what Plan.Make returns.
func ParsePlan(name string, data []byte) (*Topology, map[int]ed25519.PrivateKey, error) {
	var text planText
	f, err := tomlfile.Decode(name, page, data, &text)
	if err != nil {
		return nil, nil, err
	}
	p := Plan{Name: cmp.Or(text.Name, "overlay"), Least: text.Least.Value()}
	for _, s := range text.Site {
		p.Sites = append(p.Sites, PlannedSite(s))
	}
	for i, b := range text.Between {
		if len(b.Sites) != 2 {
			return nil, nil, f.Place(fault(element("between", i)+".sites",
				`write the names of two sites, like ["a", "b"]`, "it names %d sites", len(b.Sites)))
		}
		p.Between = append(p.Between, Between{[2]string(b.Sites), b.Least.Value(), b.Rate})
	}
	t, keys, err := p.Make()
	return t, keys, f.Place(err)
}

// Make makes the network that is planned, and the keys of its nodes. In a site every node has a link to every
// other. Between two sites the first nodes have one, the second nodes, and so on: so a message that two nodes
// of a site send gets through whichever node is bad.
func (p *Plan) Make() (*Topology, map[int]ed25519.PrivateKey, error) {
	if err := p.checkBetween(); err != nil {
		return nil, nil, err
	}
	if len(p.Sites) == 0 {
		return nil, nil, fault("site", "write [[site]] above each, with its name and hosts", "there is no site")
	}
	t := Topology{Name: p.Name}
	from := map[string]string{} // of a node of the topology, which field of the plan it comes from
	hosts := listeners{}
	for i, s := range p.Sites {
		t.Sites = append(t.Sites, Site{s.Name, s.Replicas})
		for _, host := range s.Hosts {
			from[element("node", len(t.Nodes))] = element("site", i) + ".hosts"
			at := []string{hosts.address(host)}
			t.Nodes = append(t.Nodes, Node{ID: len(t.Nodes) + 1, Site: s.Name, Addresses: at})
		}
	}
	if p := t.tooLarge(); p != nil {
		return nil, nil, p
	}
	for i := range p.Sites {
		for j := range p.Sites[:i+1] {
			t.Links = append(t.Links, p.links(&t, p.Sites[j].Name, p.Sites[i].Name)...)
		}
	}
	made, keys, err := New(t)
	for _, problem := range config.Problems(err) {
		table, _, _ := strings.Cut(problem.Field, ".")
		problem.Field = cmp.Or(from[table], problem.Field)
	}
	return made, keys, err
}

// checkBetween checks what is said about the links between sites.
func (p *Plan) checkBetween() error {
	v := &validation{}
	v.line("", cmp.Or(p.Least, betweenWeight), 0)
	for i, b := range p.Between {
		at := element("between", i)
		for _, name := range b.Sites {
			if !slices.ContainsFunc(p.Sites, func(s PlannedSite) bool { return s.Name == name }) {
				v.blame(at+".sites", "write the name of one of the sites", "there is no site %.80q", name)
			}
		}
		v.line(at, cmp.Or(b.Least, betweenWeight), b.Rate)
	}
	for _, problem := range v.problems {
		problem.Field = strings.TrimPrefix(problem.Field, ".")
	}
	return join(v.problems)
}

// links are those between two sites, or inside one.
func (p *Plan) links(t *Topology, a, b string) (all []Link) {
	first, second := t.NodesOf(a), t.NodesOf(b)
	if a == b {
		for i, x := range first {
			for _, y := range first[:i] {
				all = append(all, Link{A: y, B: x, Least: insideWeight})
			}
		}
		return all
	}
	link := Link{Least: cmp.Or(p.Least, betweenWeight)}
	for _, w := range p.Between {
		if w.Sites == [2]string{a, b} || w.Sites == [2]string{b, a} {
			link.Least, link.Rate = cmp.Or(w.Least, link.Least), w.Rate
		}
	}
	for i := range max(len(first), len(second)) {
		if len(first) > 0 && len(second) > 0 {
			x, y := first[i%len(first)], second[i%len(second)]
			link.A, link.B = min(x, y), max(x, y)
			all = append(all, link)
		}
	}
	return all
}

// listeners are how many nodes each host has.
type listeners map[string]int

// address is where the next node of a host listens: the first at basePort, the others at the ports after it.
// What has a port stays as it is.
func (l listeners) address(host string) string {
	if !address.ValidHost(host) {
		return host
	}
	l[host]++
	return net.JoinHostPort(host, strconv.Itoa(basePort+l[host]-1))
}
