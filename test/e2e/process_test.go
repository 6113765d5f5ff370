// Package e2e runs the built commands as a user does: real processes, real sockets, real signals. Its tests say what has to
// happen and wait for it; they never say how fast.
package e2e

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/proctest"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/server/node"
)

// every says that all of the renewals are tested, which takes long: make rejuvenation.
var every = os.Getenv("PRIME_EVERY_RENEWAL") != ""

// patience is how long a test waits for something that has to happen. A slow disk writes 6 GiB in minutes.
var patience = map[bool]time.Duration{false: 90 * time.Second, true: 10 * time.Minute}[every]

func TestMain(m *testing.M) { os.Exit(proctest.Main(m)) }

// program returns the path of prime, or of the example with this name.
func program(t *testing.T, name string) string {
	t.Helper()
	if name == "prime" {
		return proctest.Build(t, proctest.Prime)
	}
	return proctest.Build(t, proctest.Program{Package: proctest.Module + "/examples/" + name})
}

// prime runs a command to its end. in may be nil.
func prime(t *testing.T, in io.Reader, args ...string) proctest.Result {
	t.Helper()
	cmd := command(t, args...)
	cmd.Stdin = in
	return proctest.RunWithin(t, patience, cmd)
}

// must runs a command that has to succeed, and returns what it printed.
func must(t *testing.T, args ...string) string {
	t.Helper()
	r := prime(t, nil, args...)
	if r.Err != "" {
		t.Fatal(r)
	}
	return r.Must()
}

// refuse runs a command that has to fail with one clear line that says all of these.
func refuse(t *testing.T, code int, args []string, says ...string) {
	t.Helper()
	r := prime(t, nil, args...)
	if r.Code != code || r.Out != "" || strings.Count(r.Err, "\n") != 1 || !strings.HasPrefix(r.Err, "prime: ") {
		t.Errorf("want exit code %d and one line; %v", code, r)
	}
	for _, s := range says {
		if !strings.Contains(r.Err, s) {
			t.Errorf("prime %s does not say %q: %s", strings.Join(args, " "), s, r.Err)
		}
	}
}

// spawn starts a program, which is killed when the test ends if it still runs.
func spawn(t *testing.T, name string, args ...string) *proctest.Process {
	t.Helper()
	p := proctest.Start(t, exec.Command(program(t, name), args...))
	p.Timeout = patience
	return p
}

// cluster adds the loads and checks of this suite to a cluster.
type cluster struct {
	*proctest.Cluster
	t *testing.T
}

// replicasSubmit is the flag for tests that submit in a replica's name, or need the result of one replica.
const replicasSubmit = "--replicas-submit"

// long skips a test under -short.
func long(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
}

// blankCluster returns a cluster whose files do not exist yet.
func blankCluster(t *testing.T) *cluster {
	t.Helper()
	c := &cluster{proctest.NewCluster(t, program(t, "prime")), t}
	c.Timeout = patience
	return c
}

// newCluster creates a cluster with these flags of prime init. It skips the test under -short.
func newCluster(t *testing.T, flags ...string) *cluster {
	t.Helper()
	long(t)
	return blankCluster(t).create(flags...)
}

// create runs prime init, which may warn only of f = 0.
func (c *cluster) create(flags ...string) *cluster {
	c.t.Helper()
	r := c.Init(flags...)
	quiet := r.Err == ""
	if c.Config(c.Dir).F == 0 {
		quiet = strings.HasPrefix(r.Err, "warning: with f = 0") && strings.Count(r.Err, "\n") == 1
	}
	if !quiet {
		c.t.Fatal(r)
	}
	return c
}

// clientConfig returns the configuration of the cluster's first client.
func (c *cluster) clientConfig() client.Config {
	c.t.Helper()
	cfg, err := client.Load(filepath.Join(c.Dir, config.ClusterFile), c.ClientKey())
	if err != nil {
		c.t.Fatal(err)
	}
	cfg.ClusterFile = "" // the test's commands use that file
	return cfg
}

// submitDir returns the --dir of prime submit: that of a replica if replicas may submit, and otherwise the client's.
func (c *cluster) submitDir(id int) string {
	c.t.Helper()
	if c.Config(c.DirOf(id)).NoReplicaUpdates {
		return c.Dir
	}
	return c.DirOf(id)
}

// submitAt checks that a replica introduces a client's update, and executes it. If the client fails over, further
// updates follow, so the payload itself is executed once.
func (c *cluster) submitAt(id int, payload string) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), patience)
	defer cancel()
	key, err := config.ReadKey(c.ClientKey())
	for origin := 0; origin != id && err == nil; payload = "after a failover" {
		origin, err = testcluster.SubmitAt(ctx, c.DirOf(id), id, key, []byte(payload))
	}
	if err != nil {
		c.t.Fatalf("r%d introduces no update: %v", id, err)
	}
}

// newClient creates the client key of a cluster that prime join creates, and returns the file for its flag --clients.
func (c *cluster) newClient() string {
	c.t.Helper()
	list := filepath.Join(c.t.TempDir(), "clients.txt")
	public := must(c.t, "clients", "keygen", c.ClientKey())
	if err := os.WriteFile(list, []byte(public), 0o600); err != nil {
		c.t.Fatal(err)
	}
	return list
}

// status returns the output of prime status --json for a replica.
func (c *cluster) status(id int) node.Status {
	c.t.Helper()
	text := c.Status(c.DirOf(id), "--json")
	if strings.Contains(text, "null") {
		c.t.Fatalf("null in %s", text)
	}
	return proctest.Decode[node.Status](c.t, text)
}

// agree waits until these replicas have delivered at least so many records and are at the same place of the same stream.
func (c *cluster) agree(delivered uint64, ids ...int) (first node.Status) {
	c.t.Helper()
	wait.Within(c.t, patience, func() error {
		first = c.status(ids[0])
		equal := true
		for _, i := range ids[1:] {
			s := c.status(i)
			if s.Ordinal == first.Ordinal && s.Epoch == first.Epoch &&
				(s.StreamDigest != first.StreamDigest || s.Delivered != first.Delivered) {
				c.t.Fatalf("two streams: %+v and %+v", first, s)
			}
			equal = equal && s.Ordinal == first.Ordinal
		}
		if equal && first.Delivered >= delivered {
			return nil
		}
		return fmt.Errorf("replicas %v do not come to the same place after %d records: %+v", ids, delivered, first)
	})
	return first
}
