package main

import (
	"cmp"
	"encoding/hex"
	"fmt"
	"path/filepath"
	"slices"
	"text/tabwriter"

	"github.com/primebft/prime/cmd/internal/commandline"
	"github.com/primebft/prime/cmd/prime-etcd/internal/store"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/ops/etcdconf"
)

// frontendsCmd is prime-etcd frontends.
type frontendsCmd struct {
	Dir  string `required:"" placeholder:"DIR" help:"The operator's directory, with cluster.toml and frontends.txt."`
	JSON bool   `name:"json" help:"Print the result as JSON."`
}

// Help is shown below the flags.
func (*frontendsCmd) Help() string {
	return `Lists every key that DIR/cluster.toml authorizes, with its name from DIR/frontends.txt and its ID in etcdctl
member list. It does not contact the cluster. prime change updates both files.

Example:
  prime-etcd frontends --dir plant
  prime change --dir plant --operator-key operator.key --remove-frontend web1`
}

// listedFrontend is a frontend in the JSON output.
type listedFrontend struct {
	Name      string `json:"name"`
	Access    string `json:"access"` // read-write, read-only, write-only or none
	MemberID  string `json:"member_id"`
	PublicKey string `json:"public_key"`
}

// Run lists the frontends.
func (c *frontendsCmd) Run(on *commandline.Invocation) error {
	cluster, err := config.LoadCluster(filepath.Join(c.Dir, config.ClusterFile))
	if err != nil {
		return err
	}
	known, err := etcdconf.KnownFrontends(c.Dir)
	if err != nil {
		return err
	}
	names := map[[32]byte]string{}
	var named [][32]byte
	for _, f := range known {
		names[f.Key], named = f.Name, append(named, f.Key)
	}
	all := []listedFrontend{}
	for _, key := range etcdconf.Union(named, etcdconf.Union(cluster.Clients, cluster.Readers)) {
		all = append(all, listedFrontend{names[key], access(cluster, key), fmt.Sprintf("%x", store.MemberID(key)),
			hex.EncodeToString(key[:])})
	}
	if c.JSON {
		return on.PrintJSON(all)
	}
	table := tabwriter.NewWriter(on.Out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "name\taccess\tmember ID\tpublic key")
	for _, f := range all {
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\n", cmp.Or(f.Name, "-"), f.Access, f.MemberID, f.PublicKey)
	}
	return table.Flush()
}

// access describes the rights of a key.
func access(c config.Cluster, key [32]byte) string {
	switch writes, reads := slices.Contains(c.Clients, key), c.AdmitsReader(key); {
	case writes && reads:
		return "read-write"
	case reads:
		return "read-only"
	case writes:
		return "write-only"
	}
	return "none"
}
