package main

import (
	"fmt"
	"log/slog"
	"path/filepath"

	"github.com/primebft/prime/cmd/internal/commandline"
	"github.com/primebft/prime/cmd/internal/runcmd"
	"github.com/primebft/prime/cmd/prime-etcd/internal/store"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/ops/clusterdir"
	"github.com/primebft/prime/internal/running"
	"github.com/primebft/prime/internal/sys/dirlock"
)

// storeFolder, in a replica's folder, has the store's files.
const storeFolder = "store"

// replicaCmd is prime-etcd replica.
type replicaCmd struct{ runcmd.Flags }

// Help is shown below the flags.
func (*replicaCmd) Help() string {
	return `Works like prime run, with the etcd store as the application. It runs until SIGINT or SIGTERM, and prints
the line "ready" on standard error when it is connected to a quorum. etcd clients connect to a frontend (prime-etcd
serve), not to replicas. Metrics and health checks are served at admin.listen (docs/operate/monitoring.md).

Example:
  prime-etcd init --dir demo
  for i in 1 2 3 4; do prime-etcd replica --dir demo/r$i & done`
}

// Run serves.
func (c *replicaCmd) Run(on *commandline.Invocation) error {
	running.CollectLessOften(on)
	return runcmd.Replica(on, c.Flags, running.Program{Check: checkReplica, Open: openStore}, runcmd.Attack{})
}

// checkReplica refuses the folder of another application, and a cluster in which others than fronts could write.
func checkReplica(cfg config.Config) error {
	if cfg.Node.App.Kind == config.AppEtcd {
		return store.CheckCluster(cfg.Cluster, filepath.Join(cfg.Dir, config.ClusterFile))
	}
	return &config.Problem{File: filepath.Join(cfg.Dir, config.NodeFile), Field: "app.kind",
		What: fmt.Sprintf("%q is not built into this binary", cfg.Node.App.Kind),
		Remedy: fmt.Sprintf("set it to %q if the cluster was created by %s init; otherwise start the replica with %s",
			config.AppEtcd, name, clusterdir.CommandFor(cfg.Dir, cfg.Node))}
}

// openStore opens the store under the folder's lock: a second process must not touch the files of one that runs.
func openStore(cfg config.Config, log *slog.Logger) (a running.Application, err error) {
	err = dirlock.Aside(cfg.Dir, func() error {
		s, err := store.Open(store.Options{Dir: filepath.Join(cfg.Dir, storeFolder), Keep: true, Log: log,
			Cluster: cfg.Cluster.ID})
		if err == nil {
			a = running.Application{Application: s, Close: s.Close}
		}
		return err
	})
	return a, err
}
