package main

import (
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"text/tabwriter"

	"github.com/primebft/prime/internal/net/topology"
	"github.com/primebft/prime/internal/sys/figures"
)

// topologyShowCmd is prime topology show.
type topologyShowCmd struct {
	Dir   string   `required:"" placeholder:"DIR" help:"Network or node directory."`
	Out   string   `placeholder:"FILE" help:"Draw the network to this .svg or .png file."`
	Way   []string `placeholder:"SITE,SITE" help:"With --out: highlight the route between two sites."`
	Paths int      `default:"2" help:"With --way: number of node-disjoint paths."`
	JSON  bool     `name:"json" help:"Print the result as JSON."`
}

// Help is shown below the flags.
func (*topologyShowCmd) Help() string {
	return `The paths between two sites are node-disjoint, including their endpoints: with 3 paths, any 2 nodes may be
compromised or down.

Examples:
  prime topology show --dir net
  prime topology show --dir net --out net.svg --way site-1,site-3`
}

// Run shows a topology.
func (c *topologyShowCmd) Run(g *globals) error {
	file := filepath.Join(c.Dir, topology.FileName)
	text, err := readText(file)
	if err != nil {
		return err
	}
	t, err := topology.Parse(file, text)
	if err != nil {
		return err
	}
	if c.Out != "" {
		if err := c.save(t); err != nil {
			return err
		}
	} else if len(c.Way) > 0 {
		return usageError(errors.New("--way: requires --out FILE"))
	}
	if c.JSON {
		return g.printJSON(viewTopology(c.Dir, t))
	}
	printTopology(g.out, t)
	return nil
}

// topologyView is a topology as scripts see it.
type topologyView struct {
	Dir     string     `json:"dir"`
	Name    string     `json:"name"`
	Network string     `json:"network_id"`
	Serial  uint32     `json:"serial"`
	Digest  string     `json:"digest"`
	Signed  []string   `json:"signed_by"` // public keys of operators, whose signatures are not checked
	Sites   []siteView `json:"sites"`
	Nodes   []nodeView `json:"nodes"`
	Links   []linkView `json:"links"`

	Between []reachView `json:"between_sites"`

	OperatorKey string `json:"operator_key,omitempty"` // file that prime topology make made
}

type siteView struct {
	Name     string `json:"name"`
	Replicas []int  `json:"replicas"`
	Nodes    []int  `json:"nodes"`
}

type nodeView struct {
	ID        int      `json:"id"`
	Site      string   `json:"site"`
	Addresses []string `json:"addresses"`
	PublicKey string   `json:"public_key"`
}

type linkView struct {
	Nodes   [2]int  `json:"nodes"`
	LeastMS float64 `json:"least_weight_ms"`
	Rate    int64   `json:"rate_bits,omitempty"`
}

type reachView struct {
	Sites     [2]string `json:"sites"`
	LatencyMS float64   `json:"shortest_ms"` // 0: they are not connected
	Paths     int       `json:"paths"`       // that share no node
}

func viewTopology(dir string, t *topology.Topology) topologyView {
	digest := t.Digest()
	v := topologyView{Dir: dir, Name: t.Name, Network: hex.EncodeToString(t.Network[:]), Serial: t.Serial,
		Digest: hex.EncodeToString(digest[:]), Signed: []string{}, Links: []linkView{}, Between: []reachView{}}
	for _, s := range t.Signatures.Text() {
		v.Signed = append(v.Signed, s.Operator)
	}
	for _, s := range t.Sites {
		v.Sites = append(v.Sites, siteView{s.Name, append([]int{}, s.Replicas...), t.NodesOf(s.Name)})
	}
	for _, n := range t.Nodes {
		v.Nodes = append(v.Nodes, nodeView{n.ID, n.Site, n.Addresses, hex.EncodeToString(n.PublicKey)})
	}
	for _, l := range t.Links {
		v.Links = append(v.Links, linkView{[2]int{l.A, l.B}, figures.Milliseconds(l.Least), l.Rate})
	}
	for _, r := range t.Reaches() {
		v.Between = append(v.Between, reachView{[2]string{r.From, r.To}, figures.Milliseconds(r.Latency), r.Paths})
	}
	return v
}

// printTopology writes what people want to know of a topology.
func printTopology(out io.Writer, t *topology.Topology) {
	fmt.Fprintf(out, "network %s, serial %d: %d sites, %d nodes, %d links, signed by %d\n\n",
		t.Name, t.Serial, len(t.Sites), len(t.Nodes), len(t.Links), len(t.Signatures))
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "site\treplicas\tnodes")
	for _, s := range t.Sites {
		var nodes []string
		for _, id := range t.NodesOf(s.Name) {
			nodes = append(nodes, fmt.Sprintf("n%d %s", id, t.Node(id).Addresses[0]))
		}
		fmt.Fprintf(w, "%s\t%s\t%s\n", s.Name, replicaNames(s.Replicas), strings.Join(nodes, ", "))
	}
	fmt.Fprintln(w, "\nbetween\tand\tshortest\tnode-disjoint paths")
	for _, r := range t.Reaches() {
		latency := r.Latency.String()
		if r.Latency == 0 {
			latency = "none"
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%d\n", r.From, r.To, latency, r.Paths)
	}
	_ = w.Flush()
}

// replicaNames are replicas as people see them.
func replicaNames(ids []int) string {
	if len(ids) == 0 {
		return "-"
	}
	names := make([]string, len(ids))
	for i, id := range ids {
		names[i] = fmt.Sprintf("r%d", id)
	}
	return strings.Join(names, " ")
}
