// Package testcluster runs prime-etcd for tests as people do, as processes on this machine: replicas that can be
// killed, cut off and made to lie, and fronts. It runs real members of etcd, too, to compare with.
//
//	c := testcluster.Start(t, testcluster.Options{Fronts: 3})
//	client := testcluster.Client(t, c.Endpoints()...)
//
// Everything ends with the test. What takes no testing.TB may be called from any goroutine, for one process at a time.
package testcluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/procs"
	"github.com/primebft/prime/internal/sys/ports"
)

// Options say how a cluster differs from the one that prime-etcd init makes.
type Options struct {
	K          int                  // how many replicas may be unavailable, beside one that is compromised
	Fronts     int                  // 0: one
	ServeFlags []string             // of every front; with --cert-file its URL is https
	Unserved   bool                 // the fronts have folders, and are not started
	Puppets    bool                 // replicas can be cut off and made to lie, which costs a little speed
	Limits     func(*config.Limits) // changes the cluster's limits; it may be nil
	Program    string               // the path of another build of prime-etcd; empty for this one
}

// Process is a replica, a front or a member of etcd.
type Process struct{ *procs.Replica }

// Stop ends the process as a service manager would, and waits until it has ended.
func (p Process) Stop() {
	if p.Replica != nil {
		(&procs.Cluster{Replicas: []*procs.Replica{p.Replica}}).Stop()
	}
}

// Again starts a replica or a front that has ended, and waits until it is ready.
func (p Process) Again(ctx context.Context) error {
	if err := p.Restart(); err != nil {
		return err
	}
	return p.Ready(ctx)
}

// Front is a front, whose Process is there once it has been started.
type Front struct {
	Process
	Dir     string
	Address string // host:port
	URL     string
}

// Cluster is replicas and fronts.
type Cluster struct {
	Dir      string
	Replicas []Process // r1 first
	Fronts   []*Front

	program string
	obeyed  commands
}

// Start makes a cluster, and returns when its replicas and fronts are ready.
func Start(t testing.TB, o Options) *Cluster {
	t.Helper()
	for tries := 1; ; tries++ {
		c := &Cluster{Dir: filepath.Join(t.TempDir(), "c"), program: o.Program}
		if c.program == "" {
			c.program = PrimeEtcd.Path(t)
		}
		t.Cleanup(func() {
			c.Stop()
			for _, p := range c.Processes() {
				showIfFailed(t, p)
			}
		})
		err := c.start(t, o)
		if err == nil {
			return c
		}
		if !portWasTaken(err) || tries == portTries {
			t.Fatal(err)
		}
		c.Stop()
	}
}

// portTries is how often ports are chosen: another program may take one between our looking and the listening.
const portTries = 5

func portWasTaken(err error) bool { return strings.Contains(err.Error(), syscall.EADDRINUSE.Error()) }

func showIfFailed(t testing.TB, p Process) {
	if t.Failed() {
		t.Logf("the last that %s said:\n%s", p.Name(), p.LastWords())
	}
}

func (c *Cluster) start(t testing.TB, o Options) error {
	n, fronts := 4+2*o.K, cmp.Or(o.Fronts, 1)
	base, err := ports.Reserve(2*n + fronts)
	if err != nil {
		return err
	}
	if _, err := Output(exec.CommandContext(t.Context(), c.program, "init", "--dir", c.Dir, "--k", strconv.Itoa(o.K),
		"--fronts", strconv.Itoa(fronts), "--base-port", strconv.Itoa(base))); err != nil {
		return err
	}
	if err := c.change(o.Limits); err != nil {
		return err
	}
	for id := 1; id <= n; id++ {
		if err := c.launch(id, o.Puppets); err != nil {
			return err
		}
	}
	ctx := Within(t)
	for _, r := range c.Replicas {
		if err := r.Ready(ctx); err != nil {
			return err
		}
	}
	for i := range fronts {
		f := c.AddFront(filepath.Join(c.Dir, fmt.Sprintf("front%d", i+1)), base+2*n+i)
		if o.Unserved {
			continue
		}
		if err := c.Serve(ctx, f, o.ServeFlags...); err != nil {
			return err
		}
	}
	return nil
}

// change gives a cluster that has never run other limits.
func (c *Cluster) change(limits func(*config.Limits)) error {
	if limits == nil {
		return nil
	}
	file := filepath.Join(c.Dir, config.ClusterFile)
	made, err := config.LoadCluster(file)
	if err != nil {
		return err
	}
	limits(&made.Limits)
	copies, err := filepath.Glob(filepath.Join(c.Dir, "*", config.ClusterFile))
	for _, file := range append(copies, file) {
		err = errors.Join(err, os.WriteFile(file, made.Encode(), 0o644))
	}
	return err
}

// launch starts a replica for the first time. Its usual port for metrics could be one that another cluster has chosen.
func (c *Cluster) launch(id int, puppet bool) error {
	name := fmt.Sprintf("r%d", id)
	dir := filepath.Join(c.Dir, name)
	command := []string{c.program, "replica", "--dir", dir, "--admin", config.AdminOff}
	var heard func([]byte)
	if puppet {
		command, heard = append(command, "--puppet"), c.obeyed.heard
	}
	r, err := procs.Launch(name, id, dir, command, nil, heard)
	if err == nil {
		c.Replicas = append(c.Replicas, Process{r})
	}
	return err
}

// AddFront takes the folder of a front into the cluster's care. It does not start it.
func (c *Cluster) AddFront(dir string, port int) *Front {
	f := &Front{Dir: dir, Address: loopback(port), URL: "http://" + loopback(port)}
	c.Fronts = append(c.Fronts, f)
	return f
}

func loopback(port int) string { return "127.0.0.1:" + strconv.Itoa(port) }

// Serve starts a front that does not run, with these flags, and waits until it is ready.
func (c *Cluster) Serve(ctx context.Context, f *Front, flags ...string) error {
	if f.URL = "http://" + f.Address; slices.Contains(flags, "--cert-file") {
		f.URL = "https://" + f.Address
	}
	command := append([]string{c.program, "serve", "--dir", f.Dir, "--listen", f.Address}, flags...)
	r, err := procs.Launch(filepath.Base(f.Dir), 0, f.Dir, command, nil, nil)
	if err != nil {
		return err
	}
	f.Replica = r
	return r.Ready(ctx)
}

// Replica is the one with this id.
func (c *Cluster) Replica(id int) Process { return c.Replicas[id-1] }

// Endpoints are the URLs of all fronts.
func (c *Cluster) Endpoints() (urls []string) {
	for _, f := range c.Fronts {
		urls = append(urls, f.URL)
	}
	return urls
}

// Processes are the fronts that have been started, and the replicas.
func (c *Cluster) Processes() (all []Process) {
	for _, f := range c.Fronts {
		if f.Replica != nil {
			all = append(all, f.Process)
		}
	}
	return append(all, c.Replicas...)
}

// Stop kills all processes, before the test's end does.
func (c *Cluster) Stop() { killAll(c.Processes()) }

func killAll(processes []Process) {
	for _, p := range processes {
		_ = p.Kill() // it fails only for processes that were started elsewhere
	}
}
