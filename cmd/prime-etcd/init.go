package main

import (
	"crypto/ed25519"
	"encoding/hex"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/cmd/internal/commandline"
	"github.com/primebft/prime/cmd/internal/newcluster"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/ops/clusterdir"
	"github.com/primebft/prime/internal/ops/etcdconf"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/shell"
	"github.com/primebft/prime/internal/sys/vfs"
)

// mostFronts is how many fronts init makes at most; more come by keygen.
const mostFronts = 100

// initCmd is prime-etcd init.
type initCmd struct {
	Dir      string `required:"" placeholder:"DIR" help:"Directory to create. It must be empty or not exist."`
	Name     string `default:"prime-etcd" help:"Name of the cluster."`
	F        int    `default:"1" help:"Number of Byzantine replicas to tolerate."`
	K        int    `default:"0" help:"Number of additional unavailable replicas to tolerate."`
	Fronts   int    `default:"1" help:"Number of frontend directories to create: one for each machine with clients."`
	BasePort int    `default:"7100" help:"Replica i listens for replicas on this port + 2(i-1), and for frontends on the next port."`
	Hosts    string `placeholder:"FILE" help:"File with a line \"id host\" or \"id host:port\" for each replica. Default: all on this machine."`
	Preset   string `enum:"local,lan,wan," default:"" help:"Network type: local, lan or wan. Default: lan with --hosts, otherwise local."`
	JSON     bool   `name:"json" help:"Print the result as JSON."`
}

// Help is shown below the flags.
func (*initCmd) Help() string {
	return `Creates DIR/cluster.toml, a directory for each replica (DIR/r1 and so on) and one for each frontend
(DIR/front1 and so on). Each contains a private key, so copy it to its machine over a confidential channel. A
frontend's key gives full access to the store, and DIR/operator.key signs reconfigurations (prime change). Do not
store either on a replica's machine. To create each key on its own machine instead, see docs/etcd/start.md.

Example:
  prime-etcd init --dir plant --hosts hosts.txt --fronts 3`
}

// made is a new cluster as scripts see it.
type made struct {
	Dir         string        `json:"dir"`
	Name        string        `json:"name"`
	ID          string        `json:"cluster_id"`
	F           int           `json:"f"`
	K           int           `json:"k"`
	OperatorKey string        `json:"operator_key"`
	Replicas    []madeReplica `json:"replicas"`
	Fronts      []madeFront   `json:"fronts"`

	cluster config.Cluster
}

type madeReplica struct {
	ID      int    `json:"id"`
	Dir     string `json:"dir"`
	Peers   string `json:"peer_address"`
	Clients string `json:"client_address"`
}

type madeFront struct {
	Dir        string `json:"dir"`
	PublicKey  string `json:"public_key"`
	Name       string `json:"name"`
	PublicFile string `json:"public_file"`
}

// Run makes the cluster.
func (c *initCmd) Run(on *commandline.Invocation) error {
	m, err := c.create()
	if err != nil {
		return err
	}
	newcluster.Warn(on.Err, m.cluster, c.Hosts != "")
	if c.JSON {
		return on.PrintJSON(m)
	}
	_, err = fmt.Fprintf(on.Out, "created %s: cluster %s, %d replicas (f=%d, k=%d), frontends: %d\n%s\n"+
		"%s authorizes changes to the cluster, and a frontend's key gives full access to the store: "+
		"do not keep them on the replicas' machines\nstart each replica with: %s\nand each frontend with: %s\n",
		m.Dir, m.Name, len(m.Replicas), m.F, m.K, len(m.Fronts), clusterdir.Throughput(m.cluster), m.OperatorKey,
		shell.Command(name, "replica", "--dir", shell.Name(m.Replicas[0].Dir)), serveCommand(m.Fronts[0].Dir))
	return err
}

// create makes all folders, or none.
func (c *initCmd) create() (made, error) {
	plan, node, err := c.plan()
	if err != nil {
		return made{}, err
	}
	keys := make([]ed25519.PrivateKey, c.Fronts)
	names := make([]etcdconf.Frontend, c.Fronts)
	for i := range keys {
		keys[i] = client.NewKey()
		names[i] = etcdconf.Frontend{Key: client.PublicKey(keys[i]), Name: frontFolder("", i+1)}
		plan.Clients = append(plan.Clients, client.PublicKey(keys[i]))
	}
	etcdconf.ForEtcd(&plan)
	cluster, err := config.Create(c.Dir, plan, node)
	if err != nil {
		return made{}, err
	}
	m := made{Dir: c.Dir, Name: cluster.Name, ID: hex.EncodeToString(cluster.ID[:]), F: cluster.F, K: cluster.K,
		cluster: cluster}
	if m.OperatorKey, err = newcluster.FirstOperator(c.Dir, cluster); err != nil {
		return made{}, err
	}
	for _, r := range cluster.Replicas {
		m.Replicas = append(m.Replicas, madeReplica{r.ID, replicaFolder(c.Dir, r.ID), r.PeerAddress, r.ClientAddress})
	}
	for i, key := range keys {
		// The directory's owner runs the replicas, and must not get a key that is root in the store.
		front, err := makeFront(frontFolder(c.Dir, i+1), 0o700|vfs.KeepOwner, names[i].Name, cluster.Encode(), key)
		if err != nil {
			return made{}, errors.Join(err, fsutil.DiscardFolder(c.Dir))
		}
		m.Fronts = append(m.Fronts, front)
	}
	if err := etcdconf.SaveFrontends(c.Dir, names); err != nil {
		return made{}, errors.Join(err, fsutil.DiscardFolder(c.Dir))
	}
	return m, nil
}

// plan is the settings of the cluster, without its keys, and those of its replicas.
func (c *initCmd) plan() (plan config.Cluster, node config.Node, err error) {
	sizes, err := group.New(c.F, c.K)
	if err != nil {
		return plan, node, commandline.UsageError(fmt.Errorf("--f, --k: %w", err))
	}
	if c.Fronts < 1 || c.Fronts > mostFronts {
		return plan, node, usage("--fronts %d: must be from 1 to %d", c.Fronts, mostFronts)
	}
	preset := config.PresetLocal
	var hosts []config.Host
	if c.Hosts != "" {
		preset = config.PresetLAN
		if hosts, err = config.ReadHosts(c.Hosts); err != nil {
			return plan, node, err
		}
	}
	if c.Preset != "" {
		preset = config.Preset(c.Preset)
	}
	plan = config.Cluster{Name: c.Name, F: c.F, K: c.K, Limits: preset.Limits(sizes.N())}
	node, _ = preset.NodeFor(sizes.N())
	node.App.Kind, node.Storage.Mode = config.AppEtcd, config.StorageDurable
	plan.Replicas, err = config.Layout(sizes, c.BasePort, hosts, c.Hosts)
	return plan, node, err
}

func replicaFolder(dir string, id int) string { return filepath.Join(dir, fmt.Sprintf("r%d", id)) }

func frontFolder(dir string, number int) string {
	return filepath.Join(dir, fmt.Sprintf("front%d", number))
}

// usage is an error of the command line.
func usage(format string, args ...any) error {
	return commandline.UsageError(fmt.Errorf(format, args...))
}
