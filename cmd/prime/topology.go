package main

import (
	"cmp"
	"crypto/ed25519"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/conf/tomlfile"
	"github.com/primebft/prime/internal/net/topology"
	"github.com/primebft/prime/internal/sys/shell"
)

// topologyCmd is prime topology.
type topologyCmd struct {
	Make   topologyMakeCmd   `cmd:"" help:"Make the folder of an overlay network, of a plan or for the replicas of a cluster."`
	Import topologyImportCmd `cmd:"" help:"Make the folder of an overlay network of the original's spines.conf."`
	Check  topologyCheckCmd  `cmd:"" help:"Name every fault of a topology."`
	Show   topologyShowCmd   `cmd:"" help:"Show a topology and how well its sites are connected, or draw it."`
	Sign   topologySignCmd   `cmd:"" help:"Sign a topology that has been edited, or that another operator has signed."`
}

// networkFlags is what the folder of a network is made with.
type networkFlags struct {
	Dir         string `required:"" help:"Folder to make; it must not exist."`
	Cluster     string `placeholder:"DIR" help:"The folder of a cluster, whose operators sign the topology."`
	OperatorKey string `placeholder:"FILE" help:"Your private key as an operator; operator.key in the cluster's folder if not given. Without --cluster a new one is made."`
	JSON        bool   `name:"json" help:"Print the result as JSON."`
}

// topologyMakeCmd is prime topology make.
type topologyMakeCmd struct {
	networkFlags
	Sites int    `default:"0" placeholder:"N" help:"Without a plan: spread the cluster's replicas over N sites on this machine. Otherwise every host is a site."`
	Nodes int    `default:"2" help:"With --sites: nodes of each site."`
	Plan  string `arg:"" optional:"" help:"A file with sites, their hosts, and how far they are from each other."`
}

// Help is shown below the flags.
func (*topologyMakeCmd) Help() string {
	return `Makes DIR/topology.toml and one self-contained folder for each node, DIR/n1, DIR/n2 and so on, with its
private key. docs/operate/overlay.md shows how a plan is written.

Examples:
  prime topology make --dir net plan.toml
  prime topology make --dir net --cluster demo --sites 4`
}

// Run makes a network.
func (c *topologyMakeCmd) Run(g *globals) error {
	if c.Plan != "" {
		if c.Sites != 0 {
			return usageError(errors.New("--sites: the plan says what the sites are: leave it out"))
		}
		text, err := readText(c.Plan)
		if err != nil {
			return err
		}
		t, keys, err := topology.ParsePlan(c.Plan, text)
		if err != nil {
			return err
		}
		return c.create(g, t, keys, nil)
	}
	if c.Cluster == "" {
		return usageError(errors.New("give a plan, or --cluster DIR for the replicas of a cluster"))
	}
	cluster, err := config.LoadCluster(filepath.Join(c.Cluster, config.ClusterFile))
	if err != nil {
		return err
	}
	if c.Sites < 0 || c.Sites > len(cluster.Replicas) || c.Nodes < 1 || c.Nodes > topology.MaxNodes {
		return usageError(fmt.Errorf("--sites, --nodes: write 1 to %d sites, with 1 to %d nodes in each",
			len(cluster.Replicas), topology.MaxNodes))
	}
	plan := c.plan(cluster)
	t, keys, err := plan.Make()
	if err != nil {
		return err
	}
	return c.create(g, t, keys, []string{"edit " + filepath.Join(c.Dir, topology.FileName) +
		" if the sites are further from each other than 1 ms, and sign it again"})
}

// plan is one for the replicas of a cluster.
func (c *topologyMakeCmd) plan(cluster config.Cluster) *topology.Plan {
	p := &topology.Plan{Name: cluster.Name, Sites: make([]topology.PlannedSite, c.Sites)}
	for i := range p.Sites {
		p.Sites[i].Name = fmt.Sprintf("site-%d", i+1)
		for range c.Nodes {
			p.Sites[i].Hosts = append(p.Sites[i].Hosts, "127.0.0.1")
		}
	}
	place := map[string]int{} // of each host
	for i, r := range cluster.Replicas {
		site := 0
		if c.Sites > 0 {
			site = i % c.Sites
		} else {
			host, _, _ := net.SplitHostPort(r.PeerAddress)
			if _, ok := place[host]; !ok {
				place[host] = len(p.Sites)
				name := fmt.Sprintf("site-%d", len(p.Sites)+1)
				p.Sites = append(p.Sites, topology.PlannedSite{Name: name, Hosts: []string{host}})
			}
			site = place[host]
		}
		p.Sites[site].Replicas = append(p.Sites[site].Replicas, r.ID)
	}
	return p
}

// create signs a new topology, makes the folder of its network, and tells what it made.
func (f *networkFlags) create(g *globals, t *topology.Topology, keys map[int]ed25519.PrivateKey,
	notes []string) error {
	operators, key, err := f.operators()
	if err != nil {
		return err
	}
	made := ""
	if f.Cluster == "" && f.OperatorKey == "" {
		made = filepath.Join(f.Dir, "operator.key")
	}
	t.Sign(key)
	if err := topology.Create(f.Dir, t, operators, keys); err != nil {
		return err
	}
	if made != "" {
		err = config.WriteOperatorKey(made, key)
	} else if f.Cluster != "" {
		err = topology.Introduce(f.Dir, t, f.Cluster)
	}
	if err != nil { // a new network is made whole or not at all
		return errors.Join(err, os.RemoveAll(f.Dir))
	}
	if f.JSON {
		view := viewTopology(f.Dir, t)
		view.OperatorKey = made
		return g.printJSON(view)
	}
	fmt.Fprintf(g.out, "made %s: network %s, %d sites, %d nodes, %d links\n",
		f.Dir, t.Name, len(t.Sites), len(t.Nodes), len(t.Links))
	for _, note := range notes {
		fmt.Fprintln(g.out, note)
	}
	if made != "" {
		fmt.Fprintf(g.out, "whoever has %s can change the network: keep it away from its nodes\n", made)
	}
	if missing := operators.Quorum - 1; missing > 0 {
		fmt.Fprintf(g.out, "%d more operators have to sign: %s\n", missing, signCommand(f.Dir))
	}
	if f.Cluster != "" {
		first := filepath.Join(f.Dir, fmt.Sprintf("n%d", t.Nodes[0].ID))
		fmt.Fprintln(g.out, "start each node with:", shell.Command("prime", "overlay", "--dir", shell.Name(first)))
		fmt.Fprintf(g.out, "a replica uses them with %s in its folder, and overlay = %q below [network] in its node.toml\n",
			filepath.Join(f.Dir, topology.FileName), topology.FileName)
	}
	return nil
}

// operators are those of the cluster, and the private key of one; without a cluster, of one who has the key.
func (f *networkFlags) operators() (reconfig.Operators, ed25519.PrivateKey, error) {
	var key ed25519.PrivateKey
	var err error
	switch file := f.OperatorKey; {
	case file == "" && f.Cluster == "":
		_, key, err = ed25519.GenerateKey(nil)
	default:
		key, err = config.ReadKey(cmp.Or(file, filepath.Join(f.Cluster, "operator.key")))
	}
	if err != nil {
		return reconfig.Operators{}, nil, err
	}
	public := key.Public().(ed25519.PublicKey)
	if f.Cluster == "" {
		return reconfig.Operators{Quorum: 1, Keys: []ed25519.PublicKey{public}}, key, nil
	}
	operators, err := reconfig.ReadOperators(f.Cluster)
	if errors.Is(err, fs.ErrNotExist) {
		return operators, nil, usageError(fmt.Errorf("--cluster: there is no %s in %s: give the folder of a "+
			"cluster or a replica", reconfig.OperatorsFile, f.Cluster))
	}
	if err == nil {
		err = maySign(&operators, key)
	}
	return operators, key, err
}

// topologyImportCmd is prime topology import.
type topologyImportCmd struct {
	networkFlags
	Addresses string        `placeholder:"FILE" help:"The original's spines_address.config, which says which daemon serves which replica."`
	Cost      time.Duration `default:"1ms" help:"The latency that a cost of 1 stands for."`
	File      string        `arg:"" help:"The original's spines.conf."`
}

// Help is shown below the flags.
func (*topologyImportCmd) Help() string {
	return `Every Spines daemon becomes a node at a site of its own. Settings of the daemons are left out: here everything
is encrypted and signed, and limits need no tuning.

Example:
  prime topology import --dir net --addresses spines_address.config spines.conf`
}

// Run imports.
func (c *topologyImportCmd) Run(g *globals) error {
	if c.Cost < time.Microsecond || c.Cost > topology.MaxWeight {
		return usageError(fmt.Errorf("--cost: write a latency from 1us to %v", topology.MaxWeight))
	}
	text, err := readText(c.File)
	if err != nil {
		return err
	}
	daemons := map[string][]int{}
	if c.Addresses != "" {
		replicas, err := config.ReadHosts(c.Addresses)
		if err != nil {
			return err
		}
		for _, r := range replicas {
			daemons[r.Host] = append(daemons[r.Host], r.ID)
		}
	}
	t, keys, err := topology.ImportSpines(c.File, text, c.Cost, daemons)
	if err != nil {
		return err
	}
	notes := []string{fmt.Sprintf("a cost of 1 was taken for %v: edit %s if that is not how far nodes are, "+
		"and sign it again", c.Cost, filepath.Join(c.Dir, topology.FileName))}
	if c.Addresses == "" {
		notes = append(notes, "no site has replicas: name them in the file, or import again with --addresses")
	}
	return c.create(g, t, keys, notes)
}

// readText reads a file that somebody has written.
func readText(file string) ([]byte, error) { return tomlfile.Read(file, "correct the path") }

// signCommand is how another operator signs.
func signCommand(dir string) string {
	return shell.Command("prime", "topology", "sign", "--dir", shell.Name(dir), "--operator-key", "FILE")
}
