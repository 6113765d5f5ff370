package matrix

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/proctest"
)

// checkpointOrdinals is the distance between checkpoints.
const checkpointOrdinals = 64

// replica is one replica of a testCluster.
type replica struct {
	setup   // as of its next start
	id      int
	dir     string
	process *proctest.Process // nil while it is down
	app     *proctest.Process // the application's process; nil if there is none

	snapshotsSince int // the application version that added snapshots
}

func (r *replica) String() string { return fmt.Sprintf("r%d (%v)", r.id, r.setup) }

// testCluster is a cluster of processes, and everything that its replicas, applications and clients have reported.
type testCluster struct {
	*proctest.Cluster

	t        *testing.T
	replicas []*replica
	nodes    []*proctest.Process // of the overlay network
	client   *client.Client      // nil if the replicas submit
	epoch    uint32              // in which the replicas must be
	seen     observations
	began    time.Time
}

// newCluster creates a cluster of four or six replicas with f = 1, and starts them.
func newCluster(t *testing.T, setups ...setup) *testCluster {
	t.Helper()
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	c := &testCluster{Cluster: proctest.NewCluster(t, program(t, "prime")), t: t, epoch: 1, seen: newObservations()}
	program(t, "member") // build it before any process runs
	flags := []string{"--k", fmt.Sprint((len(setups) - 4) / 2)}
	replicasSubmit := layout(setups).replicasSubmit()
	if replicasSubmit {
		flags = append(flags, "--replicas-submit")
	}
	c.Init(flags...)
	c.began = time.Now()
	c.Set("checkpoint_ordinals", fmt.Sprint(checkpointOrdinals))
	c.SetIn(c.Dir, "checkpoint_ordinals", fmt.Sprint(checkpointOrdinals))
	for i, s := range setups {
		c.replicas = append(c.replicas, &replica{setup: s, id: i + 1, dir: c.DirOf(i + 1)})
	}
	if slices.ContainsFunc(setups, setup.usesOverlay) {
		half := len(c.IDs) / 2
		c.CreateOverlay(c.IDs[:half], c.IDs[half:])
		c.startNodes()
	}
	c.start(c.replicas...)
	if !replicasSubmit {
		c.client = c.dial(c.replicas[0])
		t.Cleanup(func() { _ = c.client.Close() }) // it reports the updates that the load has abandoned
	}
	return c
}

// startNodes starts the nodes of the overlay network, and waits until they are ready.
func (c *testCluster) startNodes() {
	c.t.Helper()
	c.nodes = nil
	for _, name := range []string{"n1", "n2"} {
		dir := filepath.Join(c.Dir, "net", name)
		c.nodes = append(c.nodes, c.launch(name, program(c.t, "prime"), "overlay", "--dir", dir))
	}
	proctest.WaitReady(c.nodes...)
}

// launch starts a process. Its standard output is that of an application.
func (c *testCluster) launch(name string, command ...string) *proctest.Process {
	c.t.Helper()
	cmd := exec.Command(command[0], command[1:]...)
	// With a dozen processes on a few cores, more threads only cost time.
	cmd.Env = append(cmd.Environ(), "GOMAXPROCS=1")
	cmd.Stdout = &lineWriter{each: func(line []byte) { c.seen.addPrinted(name, line) }}
	return proctest.Start(c.t, cmd)
}

// lineWriter calls a function with each complete line.
type lineWriter struct {
	each func(line []byte)
	rest []byte
}

func (w *lineWriter) Write(b []byte) (int, error) {
	lines := bytes.Split(append(w.rest, b...), []byte("\n"))
	w.rest = lines[len(lines)-1]
	for _, line := range lines[:len(lines)-1] {
		w.each(line)
	}
	return len(b), nil
}

// configure writes a replica's node.toml.
func (c *testCluster) configure(r *replica) {
	c.t.Helper()
	file := filepath.Join(r.dir, config.NodeFile)
	text, err := os.ReadFile(file)
	must(c.t, err)
	node, err := config.ParseNode(file, text)
	must(c.t, err)
	node.Admin.Listen, node.Storage.Mode = config.AdminOff, config.StorageDurable
	if r.storage == ephemeral {
		node.Storage.Mode = config.StorageEphemeral
	}
	if r.usesOverlay() {
		node.Network.Overlay, node.Network.Direct = filepath.Join("..", "net", "topology.toml"), r.transport == overlay
	}
	if r.usesSocket() {
		node.App.Kind = "socket"
	}
	must(c.t, os.WriteFile(file, node.Encode(), 0o644))
}

// spawn starts a replica's process, and that of its application unless it runs already. The replica is prime run if
// that has the necessary options.
func (c *testCluster) spawn(r *replica) {
	c.t.Helper()
	c.configure(r)
	name, member := fmt.Sprint("r", r.id), program(c.t, "member")
	snapshots, since := fmt.Sprint("--snapshots=", r.hasSnapshots()), fmt.Sprint("--snapshots-since=", r.snapshotsSince)
	command := []string{member, "replica", "--dir", r.dir, snapshots, since,
		fmt.Sprint("--own-transport=", r.transport == own), fmt.Sprint("--no-clients=", r.port == noPort)}
	if r.usesSocket() && r.transport != own && r.port == withPort {
		command = []string{program(c.t, "prime"), "run", "--dir", r.dir}
	}
	r.process = c.launch(name, command...)
	if r.usesSocket() && r.app == nil {
		r.app = c.launch(name, member, "application", "--dir", r.dir, snapshots, since)
	}
}

// start starts replicas, and waits until they are ready.
func (c *testCluster) start(replicas ...*replica) {
	c.t.Helper()
	for _, r := range replicas {
		c.spawn(r)
	}
	for _, r := range replicas {
		proctest.WaitReady(r.process)
	}
}

// tryStart starts a replica and waits until it is ready. If it exits instead, the error is its last line.
func (c *testCluster) tryStart(r *replica) error {
	c.t.Helper()
	c.spawn(r)
	ready := func() bool { return slices.Contains(r.process.Lines(), "ready") }
	r.process.WaitOutput("ready, or an exit", func(string) bool { return ready() || !r.process.Running() })
	if !ready() {
		return r.exited()
	}
	return nil
}

// exited notes that a replica's process has exited, and returns its last line, which is the error of prime.Open or of
// the running replica.
func (r *replica) exited() error {
	lines := strings.Split(strings.TrimSpace(r.process.Output()), "\n")
	r.process = nil
	return errors.New(lines[len(lines)-1])
}

// kill kills the processes of replicas. Their applications at sockets keep running.
func (c *testCluster) kill(replicas ...*replica) {
	c.t.Helper()
	for _, r := range replicas {
		if r.process != nil {
			r.process.Kill()
			r.process = nil
		}
	}
}

// killApplication kills the application at a replica's socket. The next start of the replica starts a blank one.
func (c *testCluster) killApplication(r *replica) {
	c.t.Helper()
	if r.app != nil {
		r.app.Kill()
		r.app = nil
	}
}

// running lists the replicas that are not down.
func (c *testCluster) running() []*replica {
	return slices.DeleteFunc(slices.Clone(c.replicas), func(r *replica) bool { return r.process == nil })
}

// origins lists the running replicas at which an update can be submitted.
func (c *testCluster) origins() []*replica {
	return slices.DeleteFunc(c.running(), func(r *replica) bool { return c.client != nil && r.port == noPort })
}

// layout lists the setups of all replicas.
func (c *testCluster) layout() (all layout) {
	for _, r := range c.replicas {
		all = append(all, r.setup)
	}
	return all
}
