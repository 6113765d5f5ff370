package main

import (
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/ops/clusterdir"
)

// configExportCmd is prime config export.
type configExportCmd struct {
	Dir   string `required:"" placeholder:"DIR" help:"Cluster or replica directory."`
	Rules int    `required:"" placeholder:"N" help:"Newest protocol version that the client supports."`
}

// Help is shown below the flags.
func (*configExportCmd) Help() string {
	return `Prints DIR/cluster.toml without the settings that an older client refuses. Use --rules 7 for a client built
with 1.5.0, 6 for 1.4.0, 5 for 2.0.0, and 2 or 1 for releases 2 and 1. Later clients need no export.
If they share the file, they keep it readable for the older client, so export it before you raise the rules.
Followers, and clients of 1.5.0 or earlier, do not keep it readable for another release.

Export from an operator's directory that has the current keys. Give the result only to clients: it does not suit
replicas, followers or overlay nodes, and is no trust anchor for receipts and backups.

Example:
  prime config export --dir demo --rules 7 > old-client.toml`
}

// Run prints the translated configuration.
func (c *configExportCmd) Run(g *globals) error {
	if err := checkRulesFlag(c.Rules); err != nil {
		return err
	}
	cluster, err := config.LoadCluster(clusterdir.File(c.Dir))
	if err != nil {
		return err
	}
	_, err = g.out.Write(reconfig.Export(cluster, c.Rules))
	return err
}
