// Package e2e runs the built commands as a user does: real processes, real sockets, real signals. Its tests say what has to
// happen and wait for it; they never say how fast.
package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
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
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/sys/ports"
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

// result is what a command did.
type result struct {
	code     int
	out, err string
}

// prime runs a command to its end.
func prime(t *testing.T, in io.Reader, args ...string) result {
	t.Helper()
	return primeFor(t, patience, in, args...)
}

// primeFor is prime for a command that may take longer.
func primeFor(t *testing.T, limit time.Duration, in io.Reader, args ...string) result {
	t.Helper()
	path := program(t, "prime")
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	var out, errs bytes.Buffer
	c := exec.CommandContext(ctx, path, args...)
	c.Stdin, c.Stdout, c.Stderr = in, &out, &errs
	err := c.Run()
	var exit *exec.ExitError
	if err != nil && !errors.As(err, &exit) {
		t.Fatal(err)
	}
	if ctx.Err() != nil {
		t.Fatalf("prime %s did not end\n%s%s", strings.Join(args, " "), out.String(), errs.String())
	}
	return result{c.ProcessState.ExitCode(), out.String(), errs.String()}
}

// must runs a command that has to succeed, and returns what it printed.
func must(t *testing.T, args ...string) string {
	t.Helper()
	r := prime(t, nil, args...)
	quiet := r.err == ""
	if i := slices.Index(args, "--f"); args[0] == "init" && i > 0 && args[i+1] == "0" {
		quiet = strings.HasPrefix(r.err, "warning: with f = 0") && strings.Count(r.err, "\n") == 1
	}
	if r.code != 0 || !quiet {
		t.Fatalf("prime %s: exit %d\n%s%s", strings.Join(args, " "), r.code, r.out, r.err)
	}
	return r.out
}

// refuse runs a command that has to fail with one clear line that says all of these.
func refuse(t *testing.T, code int, args []string, says ...string) {
	t.Helper()
	r := prime(t, nil, args...)
	if r.code != code || r.out != "" || strings.Count(r.err, "\n") != 1 || !strings.HasPrefix(r.err, "prime: ") {
		t.Errorf("prime %s: exit %d, want %d and one line\n%s%s", strings.Join(args, " "), r.code, code, r.out, r.err)
	}
	for _, s := range says {
		if !strings.Contains(r.err, s) {
			t.Errorf("prime %s does not say %q: %s", strings.Join(args, " "), s, r.err)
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

// freePorts returns the first of count free ports in a row.
func freePorts(t *testing.T, count int) int {
	t.Helper()
	base, err := ports.Reserve(count)
	if err != nil {
		t.Fatal(err)
	}
	return base
}

// cluster is a cluster folder and the replicas that run.
type cluster struct {
	t    *testing.T
	dir  string
	base int
	run  []*proctest.Process // by replica, from 1; nil: it was not started
}

// replicasSubmit is the flag for tests that submit in a replica's name, or need the result of one replica.
const replicasSubmit = "--replicas-submit"

// newCluster makes the folder of a cluster of four.
func newCluster(t *testing.T, dir string, flags ...string) *cluster {
	t.Helper()
	c := &cluster{t: t, dir: dir, base: freePorts(t, 8), run: make([]*proctest.Process, 5)}
	must(t, append([]string{"init", "--dir", dir, "--base-port", fmt.Sprint(c.base)}, flags...)...)
	return c
}

func (c *cluster) folder(i int) string { return filepath.Join(c.dir, fmt.Sprintf("r%d", i)) }

// clientConfig returns the configuration of the cluster's first client.
func (c *cluster) clientConfig() client.Config {
	c.t.Helper()
	cfg, err := client.Load(filepath.Join(c.dir, config.ClusterFile), filepath.Join(c.dir, config.ClientKeyFile))
	if err != nil {
		c.t.Fatal(err)
	}
	cfg.ClusterFile = "" // the test's commands use that file
	return cfg
}

// submitDir returns the --dir of prime submit: that of a replica if replicas may submit, and otherwise the client's.
func (c *cluster) submitDir(id int) string {
	c.t.Helper()
	cfg, err := config.LoadCluster(filepath.Join(c.folder(id), config.ClusterFile))
	if err != nil {
		c.t.Fatal(err)
	}
	if cfg.NoReplicaUpdates {
		return c.dir
	}
	return c.folder(id)
}

// submitAt checks that a replica introduces a client's update, and executes it. If the client fails over, further
// updates follow, so the payload itself is executed once.
func (c *cluster) submitAt(id int, payload string) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), patience)
	defer cancel()
	key, err := config.ReadKey(filepath.Join(c.dir, config.ClientKeyFile))
	for origin := 0; origin != id && err == nil; payload = "after a failover" {
		origin, err = testcluster.SubmitAt(ctx, c.folder(id), id, key, []byte(payload))
	}
	if err != nil {
		c.t.Fatalf("r%d introduces no update: %v", id, err)
	}
}

// newClient creates the client key of a cluster that prime join creates, and returns the file for its flag --clients.
func (c *cluster) newClient() string {
	c.t.Helper()
	list := filepath.Join(c.t.TempDir(), "clients.txt")
	public := must(c.t, "clients", "keygen", filepath.Join(c.dir, config.ClientKeyFile))
	if err := os.WriteFile(list, []byte(public), 0o600); err != nil {
		c.t.Fatal(err)
	}
	return list
}

// start starts replicas, and waits until all of them run.
func (c *cluster) start(ids ...int) {
	c.t.Helper()
	var started []*proctest.Process
	for _, i := range ids {
		c.run[i] = spawn(c.t, "prime", "run", "--dir", c.folder(i))
		started = append(started, c.run[i])
	}
	proctest.WaitReady(started...)
}

// status is the part of prime status --json that tests look at.
type status struct {
	Replica   int             `json:"replica"`
	State     string          `json:"state"`
	View      uint64          `json:"view"`
	Installed bool            `json:"installed"`
	Changes   uint64          `json:"view_changes"`
	Leader    int             `json:"leader"`
	Epoch     uint32          `json:"epoch"`
	Ordinal   uint64          `json:"ordinal"`
	Delivered uint64          `json:"delivered"`
	Digest    string          `json:"stream_digest"`
	Peers     json.RawMessage `json:"peers"`
	Blacklist []int           `json:"blacklist"`
	Storage   struct {
		Bytes int64 `json:"log_bytes"`
	} `json:"storage"`
	Checkpoints struct {
		Made                  uint64 `json:"made"`
		Stable                uint64 `json:"stable"`
		Restored              uint64 `json:"restored"`
		Bytes, Fetched, Jumps uint64
	} `json:"checkpoints"`
	Application struct{ Ordinal uint64 }
	Counters    struct {
		Submitted uint64 `json:"submitted"`
	} `json:"counters"`
}

// statusOf returns the output of prime status for a replica or cluster that responds, but need not be healthy.
func statusOf(t *testing.T, dir string, flags ...string) string {
	t.Helper()
	r := prime(t, nil, append([]string{"status", "--dir", dir}, flags...)...)
	if r.code != 0 && !strings.HasPrefix(r.err, "prime: not healthy: ") {
		t.Fatalf("prime status --dir %s: exit %d\n%s%s", dir, r.code, r.out, r.err)
	}
	return r.out
}

func (c *cluster) status(i int) status {
	c.t.Helper()
	text := statusOf(c.t, c.folder(i), "--json")
	var s status
	if err := json.Unmarshal([]byte(text), &s); err != nil || strings.Contains(text, "null") {
		c.t.Fatalf("%v in %s", err, text)
	}
	return s
}

// agree waits until these replicas have delivered at least so many records and are at the same place of the same stream.
func (c *cluster) agree(delivered uint64, ids ...int) (first status) {
	c.t.Helper()
	wait.Within(c.t, patience, func() error {
		first = c.status(ids[0])
		equal := true
		for _, i := range ids[1:] {
			s := c.status(i)
			if s.Ordinal == first.Ordinal && s.Epoch == first.Epoch && (s.Digest != first.Digest || s.Delivered != first.Delivered) {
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
