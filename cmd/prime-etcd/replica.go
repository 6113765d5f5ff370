package main

import (
	"fmt"
	"log/slog"
	"path/filepath"

	"github.com/primebft/prime/cmd/internal/commandline"
	"github.com/primebft/prime/cmd/internal/running"
	"github.com/primebft/prime/cmd/prime-etcd/internal/store"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sys/dirlock"
	"github.com/primebft/prime/internal/sys/shell"
)

// storeFolder, in a replica's folder, has the store's files.
const storeFolder = "store"

// replicaCmd is prime-etcd replica.
type replicaCmd struct{ running.Flags }

// Help is shown below the flags.
func (*replicaCmd) Help() string {
	return `This is prime run, with etcd's store as the application. It serves until SIGINT or SIGTERM, and prints a line
"ready" on standard error when it is connected to a quorum. Clients of etcd do not speak to replicas, but to a front:
see prime-etcd serve. Operators find metrics and health at admin.listen (docs/operate/monitoring.md).

Example:
  prime-etcd init --dir demo
  for i in 1 2 3 4; do prime-etcd replica --dir demo/r$i & done`
}

// Run serves.
func (c *replicaCmd) Run(on *commandline.Invocation) error {
	return running.Replica(on, c.Flags, running.Program{Check: checkReplica, Open: openStore})
}

// checkReplica refuses the folder of another application, and a cluster in which others than fronts could write.
func checkReplica(cfg config.Config) error {
	if cfg.Node.App.Kind == config.AppEtcd {
		return store.CheckCluster(cfg.Cluster, filepath.Join(cfg.Dir, config.ClusterFile))
	}
	return &config.Problem{File: filepath.Join(cfg.Dir, config.NodeFile), Field: "app.kind",
		What: fmt.Sprintf("%q is not in this program", cfg.Node.App.Kind),
		Remedy: fmt.Sprintf("write %q if the cluster was made by %s init, or else start the replica with %s",
			config.AppEtcd, name, shell.Command("prime", "run", "--dir", shell.Name(cfg.Dir)))}
}

// openStore opens the store under the folder's lock: a second process must not touch the files of one that runs.
func openStore(cfg config.Config, log *slog.Logger) (a running.Application, err error) {
	err = dirlock.Aside(cfg.Dir, func() error {
		s, err := store.Open(store.Options{Dir: filepath.Join(cfg.Dir, storeFolder), Keep: true, Log: log})
		if err == nil {
			a = running.Application{Application: s, Close: s.Close}
		}
		return err
	})
	return a, err
}
