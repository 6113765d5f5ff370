package main

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"

	"github.com/primebft/prime"
	"github.com/primebft/prime/cmd/internal/commandline"
	"github.com/primebft/prime/cmd/internal/runcmd"
	"github.com/primebft/prime/cmd/prime-classic/internal/bridge"
	"github.com/primebft/prime/cmd/prime-classic/internal/ipc"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/running"
)

type daemonCmd struct {
	ID       int    `short:"i" default:"1" help:"Server ID, as in address.config."`
	GlobalID *int   `short:"g" placeholder:"ID" help:"Number in the names of the sockets. Default: the server ID."`
	Admin    string `placeholder:"HOST:PORT" help:"Address for metrics and health checks, or \"off\"."`

	refreshFlags
	ipcFlags
	attackFlags
}

// Help is shown below the flags.
func (*daemonCmd) Help() string {
	return `Reads address.config and keys/public_*.key, and stores its data in cluster/rID. It receives updates at
/tmp/prime_replicaID, and delivers events to /tmp/prime_clientID. Run the application as the same user.
Socket paths and attack settings come from def.h or ../src/def.h, if present.

Spire's masters get a state transfer after a restart or a partition of the daemons. After a failure of Spines, restart
them one at a time. With --refresh they also get one in turn, and so recover by themselves; use it only if your masters
answer every command, which those of the JHU scenario do not (docs/operate/from-c.md).

Example:
  ./prime -i 1`
}

// Run serves until the process is told to stop.
func (c *daemonCmd) Run(on *commandline.Invocation) error {
	hosts, err := config.ReadHosts(addressFile)
	if err != nil {
		return err
	}
	c.GlobalID = cmp.Or(c.GlobalID, &c.ID)
	if err := cmp.Or(inRange("-i", c.ID, len(hosts)), inRange("-g", *c.GlobalID, ipc.MaxServers)); err != nil {
		return err
	}
	if err := inRange("-a", c.Inconsistent.number, 3); err != nil && c.Inconsistent.period > 0 {
		return err
	}
	flags := runcmd.Flags{Flags: running.Flags{Dir: replicaDir(c.ID), Admin: c.Admin}}
	if _, err := os.Stat(flags.Dir); errors.Is(err, fs.ErrNotExist) {
		return usagef("%s does not exist; run ./gen_keys on one machine, and copy the contents of its %s here",
			flags.Dir, serverDir(c.ID))
	}
	notes := new(strings.Builder)
	first, err := applyAddresses(notes, flags.Dir, hosts)
	if err != nil {
		fmt.Fprint(on.Err, notes)
		return err
	}
	if first.Epoch == 1 {
		_, _ = applyAddresses(io.Discard, clusterDir, hosts) // the operator's copy exists on at most one machine
	}
	d := readDefs("")
	explainDefs(notes, d, first)
	c.locate(notes, d, *c.GlobalID)
	attack := c.attack(notes, d, c.ID, first.F)
	explainSpines(notes)
	check := func(cfg config.Config) error { return checkConfig(cfg, first, c.ID) }
	return runcmd.Replica(on, flags, running.Program{Check: check, Open: c.open, Notes: notes.String()}, attack)
}

// checkConfig refuses a configuration, or a reconfiguration of first, that the bridge or the applications cannot run.
func checkConfig(cfg config.Config, first config.Cluster, id int) error {
	problem := func(file, field, what, remedy string) error {
		return &config.Problem{File: filepath.Join(cfg.Dir, file), Field: field, What: what, Remedy: remedy}
	}
	switch c := cfg.Cluster; {
	case cfg.Node.App.Kind != config.AppClassic:
		return problem(config.NodeFile, "app.kind", fmt.Sprintf("%q is not built into this binary", cfg.Node.App.Kind),
			fmt.Sprintf("set it to %q if gen_keys created the cluster", config.AppClassic))
	case c.F != first.F || c.K != first.K || len(c.Replicas) > ipc.MaxServers || renumbered(first, c):
		return problem(config.ClusterFile, "", "C applications cannot follow a change of f, k or server IDs", startOver)
	case cfg.Node.ID != id:
		return problem(config.NodeFile, "id", fmt.Sprintf("it is %d, but -i is %d", cfg.Node.ID, id),
			"copy this server's own directory")
	case c.AnyClient || len(c.Clients) > 0:
		return problem(config.ClusterFile, "clients", "a client could forge the daemons' messages and reset the system",
			"admit no clients")
	case c.Rates().Updates == 0:
		return problem(config.ClusterFile, "rules", "without rate limits, a replica could overload the applications",
			"use 7 or later")
	case c.NoReplicaUpdates:
		return problem(config.ClusterFile, "replicas_submit", "the daemons could not submit updates", "set it to true")
	case c.Limits.UpdateBytes < ipc.MaxDatagram:
		return problem(config.ClusterFile, "limits.update_bytes", "it is too small for the updates of C applications",
			fmt.Sprintf("set it to at least %d", ipc.MaxDatagram))
	}
	return nil
}

func renumbered(before, after config.Cluster) bool {
	for _, b := range before.Replicas {
		for _, a := range after.Replicas {
			if a.ID != b.ID && bytes.Equal(a.Permanent(), b.Permanent()) {
				return true
			}
		}
	}
	return false
}

func (c *daemonCmd) open(cfg config.Config, log *slog.Logger) (running.Application, error) {
	g, err := cfg.Cluster.Group()
	if err != nil {
		return running.Application{}, err
	}
	keys, err := ipc.ReadKeys(keysDir, g.N())
	if err != nil {
		return running.Application{}, err
	}
	refresh, err := c.refreshes(cfg.Dir, log)
	if err != nil {
		return running.Application{}, err
	}
	b := bridge.New(bridge.Config{Self: c.ID, Group: g, Layout: c.layout(), Keys: keys, Log: log,
		NoRefresh: !refresh,
		Activity:  func() ipc.Activity { return ipc.WatchActivity(c.masterPath) },
		Dial:      func() (ipc.Sender, error) { return ipc.Dial(c.applicationPath) }})
	serve := func(r *prime.Replica) error {
		in, err := ipc.Listen(c.daemonPath)
		if err == nil {
			b.Serve(r, in)
		}
		return err
	}
	return running.Application{Application: b, Opened: serve, Close: b.Close, Troubles: b.Troubles,
		Metrics: b.Metrics()}, nil
}
