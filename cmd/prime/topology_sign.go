package main

import (
	"crypto/ed25519"
	"fmt"
	"maps"
	"path/filepath"
	"slices"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/net/topology"
	"github.com/primebft/prime/internal/ops/clusterdir"
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/vfs"
)

// topologySignCmd is prime topology sign.
type topologySignCmd struct {
	Dir string `required:"" placeholder:"DIR" help:"Network or node directory."`
	askFlags
	OperatorKey string `required:"" placeholder:"FILE" help:"Your operator private key."`
}

// Help is shown below the flags.
func (*topologySignCmd) Help() string {
	return `Shows DIR/topology.toml and asks for confirmation before signing. If the file was edited since it was last
signed, its serial number is incremented, and each node without a public key gets a directory with a new key. The
new topology is copied to the node directories in DIR.

Example:
  prime topology sign --dir net --operator-key net/operator.key`
}

// Run signs.
func (c *topologySignCmd) Run(g *globals) error {
	key, err := c.prepare(g, c.OperatorKey)
	if err != nil {
		return err
	}
	operators, err := reconfig.ReadOperators(c.Dir)
	if err != nil {
		return usageError(fmt.Errorf("--dir: not a directory created by prime topology make: %w", err))
	}
	if err := clusterdir.MaySign(&operators, key.Public()); err != nil {
		return err
	}
	file := filepath.Join(c.Dir, topology.FileName)
	text, err := readText(file)
	if err != nil {
		return err
	}
	t, keys, err := topology.ParseDraft(file, text)
	if err != nil {
		return err
	}
	edited := t.Revise()
	if !c.JSON {
		printTopology(g.out, t)
	}
	if err := c.confirm(g, "sign this topology?"); err != nil {
		return err
	}
	t.Sign(key)
	if err := topology.Update(c.Dir, t, operators, keys); err != nil {
		return err
	}
	if err := acquaint(c.Dir, t, keys); err != nil {
		return err
	}
	missing := t.CheckSignatures(operators)
	if c.JSON {
		return g.printJSON(viewTopology(c.Dir, t))
	}
	if edited {
		fmt.Fprintf(g.out, "the topology was edited; its serial is now %d\n", t.Serial)
	}
	for _, id := range slices.Sorted(maps.Keys(keys)) {
		fmt.Fprintf(g.out, "created a directory and key for node n%d\n", id)
	}
	if missing != nil {
		fmt.Fprintf(g.out, "signed; more operators have to sign: %s\n", signCommand(c.Dir))
		return nil
	}
	fmt.Fprintf(g.out, "signed; nodes on other machines receive it from any node that has %s in its directory\n", file)
	return nil
}

// acquaint gives new nodes of a network the cluster.toml that others of its folder have.
func acquaint(dir string, t *topology.Topology, keys map[int]ed25519.PrivateKey) error {
	file := func(id int) string { return filepath.Join(dir, fmt.Sprintf("n%d", id), config.ClusterFile) }
	for _, n := range t.Nodes {
		text, err := vfs.ReadFile(file(n.ID))
		if vfs.IsTooLarge(err) {
			return err
		} else if err != nil {
			continue // this one has none, or its folder is elsewhere
		}
		for id := range keys {
			if err := fsutil.WriteNew(file(id), text, 0o644); err != nil {
				return err
			}
		}
		return nil
	}
	return nil
}

// topologyCheckCmd is prime topology check.
type topologyCheckCmd struct {
	Dir  string `required:"" placeholder:"DIR" help:"Network or node directory."`
	JSON bool   `name:"json" help:"Print the problems as a JSON list."`
}

// Help is shown below the flags.
func (*topologyCheckCmd) Help() string {
	return `Reports the line, field and remedy of each problem in DIR/topology.toml, including missing signatures.
Exits with 2 if there is a problem, and with 0 otherwise.

Example:
  prime topology check --dir net`
}

// Run checks.
func (c *topologyCheckCmd) Run(g *globals) error {
	err := c.check()
	if !c.JSON {
		if err == nil {
			_, err = fmt.Fprintf(g.out, "%s: no fault\n", c.Dir)
		}
		return err
	}
	return printFaults(g, err)
}

func (c *topologyCheckCmd) check() error {
	operators, err := reconfig.ReadOperators(c.Dir)
	if err != nil {
		return err
	}
	file := filepath.Join(c.Dir, topology.FileName)
	text, err := readText(file)
	if err != nil {
		return err
	}
	_, err = topology.ParseSigned(file, text, operators)
	return err
}
