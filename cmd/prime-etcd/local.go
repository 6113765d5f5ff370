//go:build !prime_minimal

package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/primebft/prime"
	"github.com/primebft/prime/cmd/internal/commandline"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/procs"
	"github.com/primebft/prime/internal/running"
	"github.com/primebft/prime/internal/sys/dirlock"
	"github.com/primebft/prime/internal/sys/shell"
)

// localCmd is prime-etcd local.
type localCmd struct {
	Dir      string `required:"" placeholder:"DIR" help:"Cluster directory. It is created if it does not exist."`
	Listen   string `default:"127.0.0.1:2379" placeholder:"HOST:PORT" help:"Address to listen on for etcd clients. Default: 127.0.0.1:2379."`
	BasePort int    `default:"7100" help:"First of the eight ports that the replicas of a new cluster use."`
	unauthenticatedFlag
}

// Help is shown below the flags.
func (*localCmd) Help() string {
	return `Runs four replicas and a frontend until SIGINT or SIGTERM. Each is a separate process that logs to its own
directory. The command prints the line "ready" on standard error when it serves clients. The data stays in DIR for
the next start. Use this only for evaluation: an attacker who compromises this machine controls all replicas.

Example:
  prime-etcd local --dir demo &
  etcdctl put greeting hello`
}

// Run serves.
func (c *localCmd) Run(on *commandline.Invocation) error {
	if err := checkAddress("--listen", c.Listen); err != nil {
		return err
	}
	return running.Unattended(on, func(on *commandline.Invocation, _ func() []prime.Trouble) error { return c.run(on) })
}

func (c *localCmd) run(on *commandline.Invocation) error {
	made, err := c.cluster(on)
	if err != nil {
		return err
	}
	lock, err := dirlock.Lock(c.Dir)
	if err != nil {
		return err
	}
	defer func() { _ = lock.Release() }() // the end of the process would, too
	processes, err := c.start(made)
	defer func() {
		// The front first, which would only complain of replicas that go.
		last := max(len(processes)-1, 0)
		(&procs.Cluster{Replicas: processes[last:]}).Stop()
		(&procs.Cluster{Replicas: processes[:last]}).Stop()
	}()
	if err == nil {
		err = c.attend(on, processes)
	}
	if on.Context.Err() != nil {
		return nil
	}
	return err
}

// cluster reads the cluster's settings, after it has made it if that was needed.
func (c *localCmd) cluster(on *commandline.Invocation) (config.Cluster, error) {
	file := filepath.Join(c.Dir, config.ClusterFile)
	if _, err := os.Stat(file); errors.Is(err, fs.ErrNotExist) {
		if _, err := (&initCmd{Dir: c.Dir, Name: name, F: 1, Fronts: 1, BasePort: c.BasePort}).create(); err != nil {
			return config.Cluster{}, err
		}
		fmt.Fprintln(on.Out, "created a new cluster in", c.Dir)
	}
	if _, err := os.Stat(frontFolder(c.Dir, 1)); err != nil {
		return config.Cluster{}, usage(
			"--dir: %s has no front1; specify a new directory, or one created by %s local or %[2]s init", c.Dir, name)
	}
	return config.LoadCluster(file)
}

// start starts the replicas, and the front as the last. With an error it returns those that run.
func (c *localCmd) start(made config.Cluster) (processes []*procs.Replica, err error) {
	program, err := os.Executable()
	if err != nil {
		return nil, err
	}
	launch := func(dir, command string, flags ...string) error {
		line := append([]string{program, command, "--dir", shell.Name(dir)}, flags...)
		p, err := procs.Launch(filepath.Base(dir), 0, dir, line, []string{"NOTIFY_SOCKET="}, nil)
		if err != nil {
			return fmt.Errorf("%s cannot be started: %w", p.Name(), err)
		}
		processes = append(processes, p)
		return nil
	}
	for _, r := range made.Replicas {
		if err := launch(replicaFolder(c.Dir, r.ID), "replica"); err != nil {
			return processes, err
		}
	}
	err = launch(frontFolder(c.Dir, 1), "serve", "--listen", c.Listen,
		fmt.Sprint("--allow-unauthenticated-clients=", c.AllowUnauthenticated))
	return processes, err
}

// attend waits for the end. A replica may end once all is ready: people kill one to see that nothing happens.
func (c *localCmd) attend(on *commandline.Invocation, processes []*procs.Replica) error {
	life, end := context.WithCancel(on.Context)
	defer end()
	front := processes[len(processes)-1]
	ended, ready := make(chan *procs.Replica, len(processes)), make(chan struct{})
	for _, p := range processes {
		go p.Watch(life, func(string) { ended <- p })
	}
	go func(ready chan struct{}) {
		if front.Ready(life) == nil {
			close(ready)
		}
	}(ready)
	for {
		select {
		case <-life.Done():
			return nil
		case <-ready:
			ready = nil
			c.announce(on, processes)
		case p := <-ended:
			if p == front || ready != nil {
				return fmt.Errorf("%s exited; its last output:\n%s", p.Name(), p.LastWords())
			}
			on.Log.Warn(p.Name()+" exited; the cluster continues while a quorum of replicas is running",
				"log", filepath.Join(p.Folder, procs.LogFile))
		}
	}
}

// announce says what runs, and how to use it.
func (c *localCmd) announce(on *commandline.Invocation, processes []*procs.Replica) {
	for _, p := range processes {
		fmt.Fprintf(on.Out, "%s is process %d, and logs to %s\n", p.Name(), p.Pid(),
			filepath.Join(p.Folder, procs.LogFile))
	}
	if !isLoopback(c.Listen) {
		on.Log.Warn(plainWarning, "at", c.Listen)
		if !c.AllowUnauthenticated {
			on.Log.Warn("clients at a non-loopback address are refused while authentication is disabled; through " +
				"127.0.0.1, run etcdctl user add root and etcdctl auth enable, or add --allow-unauthenticated-clients")
		}
	}
	fmt.Fprintln(on.Out, "try:", shell.Command("etcdctl", "--endpoints", c.Listen, "put", "greeting", "hello"))
	fmt.Fprintln(on.Err, "ready")
}
