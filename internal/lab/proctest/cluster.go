package proctest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/sys/ports"
	"github.com/primebft/prime/internal/sys/vfs"
)

// maxReplicas is the number of replicas for which a Cluster reserves ports.
const maxReplicas = 7

// Ports returns the first of count consecutive free ports.
func Ports(t testing.TB, count int) int {
	t.Helper()
	first, err := ports.Reserve(count)
	must(t, err)
	return first
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Cluster is a cluster directory, and the processes of its replicas. It is not safe for concurrent use,
// except for the methods that only run a command.
type Cluster struct {
	Program  string           // the path of prime
	Dir      string           // contains the data directories r1, r2 and so on
	BasePort int              // of the reserved ports
	IDs      []int            // of the replicas that Init has created
	Procs    map[int]*Process // by replica; a test may add replicas that run in other programs
	Timeout  time.Duration    // of each command and wait; initially [Timeout]

	t testing.TB
}

// NewCluster reserves a directory name, and ports on loopback. [Cluster.Init] or other commands create the files.
func NewCluster(t testing.TB, program string) *Cluster {
	t.Helper()
	c := ClusterIn(t, program, filepath.Join(t.TempDir(), "c"))
	c.BasePort = Ports(t, 2*maxReplicas)
	return c
}

// ClusterIn is [NewCluster] for a test that chooses the directory and the addresses.
func ClusterIn(t testing.TB, program, dir string) *Cluster {
	return &Cluster{Program: program, Dir: dir, Procs: map[int]*Process{}, Timeout: Timeout, t: t}
}

// Init runs prime init, which must succeed.
func (c *Cluster) Init(flags ...string) Result {
	c.t.Helper()
	r := c.Run(append([]string{"init", "--dir", c.Dir, "--base-port", fmt.Sprint(c.BasePort)}, flags...)...)
	r.Must()
	for _, replica := range c.Config(c.Dir).Replicas {
		c.IDs = append(c.IDs, replica.ID)
	}
	return r
}

// DirOf returns a replica's data directory.
func (c *Cluster) DirOf(id int) string { return filepath.Join(c.Dir, fmt.Sprint("r", id)) }

// OperatorKey returns the path of the operator's key.
func (c *Cluster) OperatorKey() string { return filepath.Join(c.Dir, "operator.key") }

// ClientKey returns the path of the first client's key.
func (c *Cluster) ClientKey() string { return filepath.Join(c.Dir, config.ClientKeyFile) }

// Config reads the cluster.toml in a directory.
func (c *Cluster) Config(dir string) config.Cluster {
	c.t.Helper()
	cluster, err := config.LoadCluster(filepath.Join(dir, config.ClusterFile))
	must(c.t, err)
	return cluster
}

// Set changes a setting in the files of all replicas. The value has TOML syntax.
func (c *Cluster) Set(name, value string) {
	c.t.Helper()
	c.SetIn(filepath.Join(c.Dir, "r*"), name, value)
}

// SetIn changes a setting in the directories that match a pattern. It fails the test if no file has the setting.
func (c *Cluster) SetIn(dirs, name, value string) {
	c.t.Helper()
	line, found := regexp.MustCompile(`(?m)^#?`+name+` = .*$`), false
	files, err := filepath.Glob(filepath.Join(dirs, "*.toml"))
	must(c.t, err)
	for _, file := range files {
		text, err := vfs.ReadFile(file)
		must(c.t, err)
		if line.Match(text) {
			found = true
			must(c.t, os.WriteFile(file, line.ReplaceAll(text, []byte(name+" = "+value)), 0o600))
		}
	}
	if !found {
		c.t.Fatalf("no file in %s has the setting %s", dirs, name)
	}
}

// Wipe removes the files and directories of a stopped replica, except those named.
func (c *Cluster) Wipe(id int, keep ...string) {
	c.t.Helper()
	entries, err := os.ReadDir(c.DirOf(id))
	must(c.t, err)
	for _, e := range entries {
		if !slices.Contains(keep, e.Name()) {
			must(c.t, os.RemoveAll(filepath.Join(c.DirOf(id), e.Name())))
		}
	}
}

// CreateOverlay creates the directories net/n1 and net/n2 for two overlay nodes, each at a site with these replicas.
func (c *Cluster) CreateOverlay(first, second []int) {
	c.t.Helper()
	const attachOffset = 100 // replicas attach so many ports above a node's address
	base, plan := Ports(c.t, attachOffset+2), "least_weight = \"1ms\"\n"
	for i, ids := range [][]int{first, second} {
		plan += fmt.Sprintf("[[site]]\nname = \"site-%d\"\nhosts = [\"127.0.0.1:%d\"]\nreplicas = %s\n", i+1, base+i,
			strings.ReplaceAll(fmt.Sprint(ids), " ", ", "))
	}
	file := filepath.Join(c.Dir, "plan.toml")
	must(c.t, os.WriteFile(file, []byte(plan), 0o644))
	c.Run("topology", "make", "--dir", filepath.Join(c.Dir, "net"), "--cluster", c.Dir, file).Must()
}

// Run runs a command of prime to its end.
func (c *Cluster) Run(args ...string) Result {
	c.t.Helper()
	return RunWithin(c.t, c.Timeout, exec.Command(c.Program, args...))
}

// Change runs prime change with the operator's key, and the cluster.toml in dir.
func (c *Cluster) Change(dir string, args ...string) Result {
	c.t.Helper()
	return c.Run(append([]string{"change", "--dir", dir, "--operator-key", c.OperatorKey(), "--yes"}, args...)...)
}

// Status returns the output of prime status for a replica or cluster that responds, but need not be healthy.
func (c *Cluster) Status(dir string, flags ...string) string {
	c.t.Helper()
	r := c.Run(append([]string{"status", "--dir", dir}, flags...)...)
	if strings.HasPrefix(r.Err, "prime: not healthy: ") {
		return r.Out
	}
	return r.Must()
}

// WaitEpoch waits until the replicas are in an epoch.
func (c *Cluster) WaitEpoch(epoch uint32, ids ...int) {
	c.t.Helper()
	for _, id := range ids {
		wait.Within(c.t, c.Timeout, func() error {
			text := c.Status(c.DirOf(id), "--json")
			if Decode[struct{ Epoch uint32 }](c.t, text).Epoch != epoch {
				return fmt.Errorf("r%d is not in epoch %d: %s", id, epoch, text)
			}
			return nil
		})
	}
}

// Spawn starts prime run for a replica, and does not wait for it.
func (c *Cluster) Spawn(id int, flags ...string) *Process {
	c.t.Helper()
	p := Start(c.t, exec.Command(c.Program, append([]string{"run", "--dir", c.DirOf(id)}, flags...)...))
	p.Timeout, c.Procs[id] = c.Timeout, p
	return p
}

// Start starts replicas, and waits until they are ready.
func (c *Cluster) Start(ids ...int) {
	c.t.Helper()
	for _, id := range ids {
		c.Spawn(id)
	}
	c.WaitReady(ids...)
}

// WaitReady is [WaitReady] for replicas.
func (c *Cluster) WaitReady(ids ...int) {
	c.t.Helper()
	for _, id := range ids {
		WaitReady(c.Procs[id])
	}
}

// Kill sends SIGKILL to replicas at the same time, waits until they have ended, and removes them from Procs.
func (c *Cluster) Kill(ids ...int) {
	c.t.Helper()
	c.end(syscall.SIGKILL, ids)
}

// Stop is [Cluster.Kill] with SIGTERM. The replicas must exit with code 0.
func (c *Cluster) Stop(ids ...int) {
	c.t.Helper()
	c.end(syscall.SIGTERM, ids)
}

func (c *Cluster) end(signal syscall.Signal, ids []int) {
	c.t.Helper()
	for _, id := range ids {
		c.Procs[id].Signal(signal)
	}
	for _, id := range ids {
		if code := c.Procs[id].WaitExit(); code != 0 && signal == syscall.SIGTERM {
			c.t.Errorf("r%d has exit code %d after SIGTERM", id, code)
		}
		delete(c.Procs, id)
	}
}
