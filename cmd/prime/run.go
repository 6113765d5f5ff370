package main

import (
	"fmt"
	"log/slog"
	"path/filepath"

	"github.com/primebft/prime"
	"github.com/primebft/prime/cmd/internal/commandline"
	"github.com/primebft/prime/cmd/internal/runcmd"
	"github.com/primebft/prime/cmd/prime/internal/apps"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/ops/clusterdir"
	"github.com/primebft/prime/internal/ops/etcdconf"
	"github.com/primebft/prime/internal/rpc/appsocket"
	"github.com/primebft/prime/internal/running"
)

// runCmd is prime run.
type runCmd struct{ runcmd.Flags }

// Help is shown below the flags.
func (*runCmd) Help() string {
	return `Runs until SIGINT or SIGTERM. It then stops accepting updates, waits for the accepted ones (at most
timing.drain in node.toml), hands over if it is the leader, and exits with 0.
A second signal ends it immediately.

It prints the line "ready" on standard error when it has replayed its write-ahead log and is connected to a quorum
of replicas, counting itself. app.kind in node.toml selects the application; an external application connects to
DIR/app.sock (docs/spec/application-socket.md). Metrics and health checks are served at admin.listen
(docs/operate/monitoring.md).

Example:
  prime init --dir demo
  for i in 1 2 3 4; do prime run --dir demo/r$i & done`
}

// Run serves.
func (c *runCmd) Run(on *commandline.Invocation) error {
	return runcmd.Replica(on, c.Flags, running.Program{Check: hasApplication, Open: openApplication}, runcmd.Attack{})
}

// hasApplication refuses a replica whose application is in another program.
func hasApplication(cfg config.Config) error {
	p := &config.Problem{File: filepath.Join(cfg.Dir, config.NodeFile), Field: "app.kind"}
	switch kind := cfg.Node.App.Kind; {
	case kind == config.AppEtcd || kind == config.AppClassic || kind == config.AppEmbedded:
		p.What = fmt.Sprintf("%q is not built into this binary", kind)
		p.Remedy = "start the replica with " + clusterdir.CommandFor(cfg.Dir, cfg.Node)
	case kind != "socket" && cfg.Cluster.ApplicationVersion > 0 && etcdconf.LooksLikeEtcd(cfg.Cluster):
		// The built-in applications have only version 0, so this replica could not start anyway.
		p.What = fmt.Sprintf("it is %q, but the cluster has the settings of prime-etcd", kind)
		p.Remedy = fmt.Sprintf("set it to %q, and start the replica with %s", config.AppEtcd, clusterdir.EtcdCommand(cfg.Dir))
	default:
		return nil
	}
	return p
}

// openApplication makes the application that node.toml names.
func openApplication(cfg config.Config, log *slog.Logger) (running.Application, error) {
	application, socket, err := apps.New(cfg, log)
	if socket == nil {
		return running.Application{Application: application}, err
	}
	listen := func(*prime.Replica) error { return socket.Listen(cfg.Dir, cfg.Node.App.Socket) }
	// Found now, a fault leaves the folder unused.
	return running.Application{Application: application, Opened: listen}, appsocket.Check(cfg.Dir, cfg.Node.App.Socket)
}
