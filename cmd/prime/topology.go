package main

import (
	"cmp"
	"crypto/ed25519"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"path/filepath"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/conf/tomlfile"
	"github.com/primebft/prime/internal/net/topology"
	"github.com/primebft/prime/internal/ops/clusterdir"
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/shell"
)

// topologyCmd is prime topology.
type topologyCmd struct {
	Make   topologyMakeCmd   `cmd:"" help:"Create an overlay network from a plan, or for the replicas of a cluster."`
	Import topologyImportCmd `cmd:"" help:"Create an overlay network from a Spines configuration (spines.conf)."`
	Check  topologyCheckCmd  `cmd:"" help:"Validate a topology and its signatures."`
	Show   topologyShowCmd   `cmd:"" help:"Show or draw a topology and the connectivity between its sites."`
	Sign   topologySignCmd   `cmd:"" help:"Sign a topology after editing it, or add another operator's signature."`
}

// networkFlags is what the folder of a network is made with.
type networkFlags struct {
	Dir         string `required:"" placeholder:"DIR" help:"New directory to create."`
	Cluster     string `placeholder:"DIR" help:"Directory of the cluster whose operators sign the topology."`
	OperatorKey string `placeholder:"FILE" help:"Your operator private key. Default: operator.key in --cluster, or a new key without --cluster."`
	JSON        bool   `name:"json" help:"Print the result as JSON."`
}

// topologyMakeCmd is prime topology make.
type topologyMakeCmd struct {
	networkFlags
	Sites int    `default:"0" placeholder:"N" help:"Without a plan: spread the replicas over N sites on this machine. Default: one site per host."`
	Nodes int    `default:"2" help:"With --sites: number of nodes per site."`
	Plan  string `arg:"" optional:"" help:"File that lists the sites, their hosts and the latencies between them."`
}

// Help is shown below the flags.
func (*topologyMakeCmd) Help() string {
	return `Creates DIR/topology.toml and a self-contained directory with a private key for each node: DIR/n1, DIR/n2
and so on. docs/operate/overlay.md describes the plan format.

Examples:
  prime topology make --dir net plan.toml
  prime topology make --dir net --cluster demo --sites 4`
}

// Run makes a network.
func (c *topologyMakeCmd) Run(g *globals) error {
	if c.Plan != "" {
		if c.Sites != 0 {
			return usageError(errors.New("--sites: the plan already defines the sites; omit --sites"))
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
		return usageError(errors.New("specify a plan, or --cluster DIR to create a network for the replicas of a cluster"))
	}
	cluster, err := config.LoadCluster(clusterdir.File(c.Cluster))
	if err != nil {
		return err
	}
	if c.Sites < 0 || c.Sites > len(cluster.Replicas) || c.Nodes < 1 || c.Nodes > topology.MaxNodes {
		return usageError(fmt.Errorf("--sites, --nodes: must be 1 to %d sites, with 1 to %d nodes in each",
			len(cluster.Replicas), topology.MaxNodes))
	}
	plan := c.plan(cluster)
	t, keys, err := plan.Make()
	if err != nil {
		return err
	}
	return c.create(g, t, keys, []string{"edit " + filepath.Join(c.Dir, topology.FileName) +
		" if the latency between sites is more than 1 ms, and sign it again"})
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
		return errors.Join(err, fsutil.DiscardFolder(f.Dir))
	}
	if f.JSON {
		view := viewTopology(f.Dir, t)
		view.OperatorKey = made
		return g.printJSON(view)
	}
	fmt.Fprintf(g.out, "created %s: network %s, %d sites, %d nodes, %d links\n",
		f.Dir, t.Name, len(t.Sites), len(t.Nodes), len(t.Links))
	for _, note := range notes {
		fmt.Fprintln(g.out, note)
	}
	if made != "" {
		fmt.Fprintf(g.out, "%s authorizes changes to the network: do not store it on the nodes\n", made)
	}
	if missing := operators.Quorum - 1; missing > 0 {
		fmt.Fprintf(g.out, "%d more operators have to sign: %s\n", missing, signCommand(f.Dir))
	}
	if f.Cluster != "" {
		first := filepath.Join(f.Dir, fmt.Sprintf("n%d", t.Nodes[0].ID))
		fmt.Fprintln(g.out, "start each node with:", shell.Command("prime", "overlay", "--dir", shell.Name(first)))
		fmt.Fprintf(g.out, "to use the overlay, copy %s to each replica directory, and set overlay = %q in the [network] "+
			"section of node.toml\n",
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
		return operators, nil, usageError(fmt.Errorf(
			"--cluster: there is no %s in %s; specify a cluster or replica directory", reconfig.OperatorsFile, f.Cluster))
	}
	if err == nil {
		err = clusterdir.MaySign(&operators, key.Public())
	}
	return operators, key, err
}

// topologyImportCmd is prime topology import.
type topologyImportCmd struct {
	networkFlags
	Addresses string        `placeholder:"FILE" help:"The C implementation's spines_address.config, which maps replicas to daemons."`
	Cost      time.Duration `placeholder:"TIME" help:"Latency of a Spines link cost of 1. Default: the cheapest link gets 1ms."`
	File      string        `arg:"" help:"The spines.conf file."`
}

// Help is shown below the flags.
func (*topologyImportCmd) Help() string {
	return `Every Spines daemon becomes a node at its own site. The daemons' settings are ignored: the overlay always
encrypts each link and signs its traffic, and its limits need no tuning.

Example:
  prime topology import --dir net --cluster cluster --addresses spines_address.config spines.conf`
}

// Run imports.
func (c *topologyImportCmd) Run(g *globals) error {
	if c.Cost != 0 && c.Cost < time.Microsecond || c.Cost > topology.MaxWeight {
		return usageError(fmt.Errorf("--cost: must be a latency from 1us to %v", topology.MaxWeight))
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
	notes := []string{fmt.Sprintf("a cost of 1 was converted to %v; if the latencies are wrong, edit %s and sign it again",
		c.Cost, filepath.Join(c.Dir, topology.FileName))}
	if c.Cost == 0 {
		notes[0] = "Spines costs have no unit, so the cheapest link got a latency of 1ms and the others in proportion; " +
			"if yours are milliseconds, import again with --cost 1ms"
	}
	if c.Addresses == "" {
		notes = append(notes, "no site has replicas; list them in the file, or import again with --addresses")
	}
	return c.create(g, t, keys, notes)
}

// readText reads a file that somebody has written.
func readText(file string) ([]byte, error) { return tomlfile.Read(file, "correct the path") }

// signCommand is how another operator signs.
func signCommand(dir string) string {
	return shell.Command("prime", "topology", "sign", "--dir", shell.Name(dir), "--operator-key", "FILE")
}
