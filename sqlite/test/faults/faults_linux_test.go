package faults

import (
	"context"
	"crypto/ed25519"
	"database/sql"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	_ "modernc.org/sqlite"

	"github.com/primebft/prime/api"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/proctest"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/service"
)

// releaseVariable makes the test binary run as a replica. The release "old" lacks the migration.
const releaseVariable = "PRIME_TEST_SQL_RELEASE"

// patience only ends a test that would hang.
const patience = proctest.Timeout

func TestMain(m *testing.M) {
	switch os.Getenv(releaseVariable) {
	case "":
		os.Exit(proctest.Main(m))
	case "old":
		rules.Migrations = rules.Migrations[:1]
	}
	if threshold := os.Getenv(thresholdVariable); threshold != "" {
		addBallast(threshold)
	}
	service.Main(service.Program{Open: open})
}

// TestFaults follows the manual's procedures under load, with real processes and default settings. After each one,
// every replica's database must have each acknowledged update once.
func TestFaults(t *testing.T) {
	if testing.Short() {
		t.Skip("runs real clusters")
	}
	c := newCluster(t, 512)
	disk, mountErr := c.mountDisk(4)
	c.start("old", 1, 2, 3, 4)
	if mountErr == nil {
		c.underLoad("a full disk", func() { c.fillDisk(4, disk) })
	}
	c.underLoad("kill -9 of all replicas", func() {
		c.Kill(c.IDs...)
		c.start("old", 1, 2, 3, 4)
	})
	c.underLoad("a wiped replica", func() { c.wipe(2) })
	c.underLoad("the upgrade", c.upgrade)
	c.backUpAndRestore()
	c.underLoad("the restore", func() {
		c.wantRetirement("2", "2")
		c.retired++
	})
	if mountErr != nil {
		t.Skipf("passed without the full disk, which needs a mount: %v", mountErr)
	}
}

type cluster struct {
	*testing.T
	*proctest.Cluster

	home    string               // has the keys and the backup
	keys    []ed25519.PrivateKey // the test's own, and then the owners'
	owners  atomic.Int64         // that the load has used
	retired int                  // names, by updates of the second version

	mu   sync.Mutex
	sent map[string]update // by name
	acks atomic.Int64

	pauses *pauses // of the current load
}

// update is what a client was told about a request.
type update struct {
	outcome api.Outcome
	id      int64 // 0 if the result was lost
}

func (c *cluster) must(err error) {
	c.Helper()
	if err != nil {
		c.Fatal(err)
	}
}

func newCluster(t *testing.T, keys int) *cluster {
	c := &cluster{T: t, home: t.TempDir(), sent: map[string]update{}}
	var list []byte
	for i := range keys {
		c.keys = append(c.keys, client.NewKey())
		list = fmt.Appendf(list, "%x\n", client.PublicKey(c.keys[i]))
	}
	clients, readers := filepath.Join(c.home, "clients"), filepath.Join(c.home, "readers")
	c.reserve()
	c.must(os.WriteFile(clients, list, 0o600))
	c.must(os.WriteFile(readers, []byte(c.Cluster.Run("clients", "keygen", c.home+"/reader.key").Must()), 0o600))
	c.Init("--app", "embedded", "--clients", clients, "--readers", readers)
	return c
}

// reserve switches to a new cluster directory.
func (c *cluster) reserve() {
	program := proctest.Program{Package: proctest.Prime.Package, Dir: "../../.."}
	c.Cluster = proctest.NewCluster(c.T, proctest.Build(c.T, program))
}

func (c *cluster) start(release string, ids ...int) {
	for _, id := range ids {
		cmd := exec.Command(os.Args[0], "-dir", c.DirOf(id), "-admin", "off")
		cmd.Env = append(os.Environ(), releaseVariable+"="+release)
		c.Procs[id] = proctest.Start(c, cmd)
	}
	c.WaitReady(c.IDs...)
}

// wipe leaves a replica only its key and configuration.
func (c *cluster) wipe(id int) {
	c.Kill(id)
	c.Wipe(id, "cluster.toml", "operators.toml", "node.toml", "replica.key")
	c.start("old", id)
}

// mountDisk moves a replica that has never run to a small disk.
func (c *cluster) mountDisk(id int) (disk string, err error) {
	disk, old := c.DirOf(id), c.DirOf(id)+".old"
	c.must(exec.Command("cp", "-a", disk, old).Run())
	if err := syscall.Mount("tmpfs", disk, "tmpfs", 0, "size=300m,mode=700"); err != nil {
		return "", err
	}
	c.Cleanup(func() { _ = syscall.Unmount(disk, syscall.MNT_DETACH) })
	return disk, exec.Command("cp", "-a", old+"/.", disk).Run()
}

// fillDisk takes all space until SQLite has failed. The same process must then resume.
func (c *cluster) fillDisk(id int, disk string) {
	f, err := os.Create(filepath.Join(disk, "other"))
	c.must(err)
	for block := make([]byte, 1<<20); err == nil; {
		_, err = f.Write(block)
	}
	r := c.Procs[id]
	r.WaitText("is writable again")
	if !strings.Contains(r.Output(), "SQLite failed") {
		c.Error("the replica has stopped, but not because of its database")
	}
	c.progress()
	seen := len(r.Lines())
	c.must(errors.Join(f.Close(), os.Remove(f.Name())))
	r.WaitLines("ready again", func(lines []string) bool { return slices.Contains(lines[seen:], "ready") })
}

func (c *cluster) upgrade() {
	for id := 1; id <= 4; id++ {
		c.Stop(id)
		c.start("new", id)
		c.progress()
	}
	c.wantRetirement("1", "invalid")
	c.Change(c.Dir, "application_version=1").Must()
	c.wantRetirement("1", "1")
	c.retired++
}

// wantRetirement submits an update that only the second version knows.
func (c *cluster) wantRetirement(id, want string) {
	c.Helper()
	ctx, cancel := context.WithTimeout(c.Context(), patience)
	defer cancel()
	conn, err := c.dial(ctx, c.keys[0])
	c.must(err)
	defer conn.Close()
	if r, err := conn.Submit(ctx, []byte("retire "+id)); err != nil || string(r.Value) != want {
		c.Fatalf("got %s, %v; want %s", r.Value, err, want)
	}
}

func (c *cluster) backUpAndRestore() {
	var earlier map[string]update
	c.underLoad("the backup", func() {
		c.mu.Lock()
		earlier = maps.Clone(c.sent)
		c.mu.Unlock()
		c.Cluster.Run("backup", "--dir", c.Dir, "--key", c.home+"/reader.key", c.home+"/backup").Must()
	})
	for name := range c.sent {
		c.sent[name] = update{outcome: api.Unknown} // the backup may lack it
	}
	maps.Copy(c.sent, earlier)
	c.Kill(c.IDs...)
	old := c.Dir
	c.reserve()
	c.Init("--app", "embedded")
	c.Cluster.Run("restore", "--dir", c.Dir, "--operator-key", c.OperatorKey(), "--trust", old, "--yes",
		c.home+"/backup").Must()
	c.start("new", 1, 2, 3, 4)
}

func (c *cluster) dial(ctx context.Context, key ed25519.PrivateKey) (*client.Client, error) {
	cluster, err := config.LoadCluster(filepath.Join(c.Dir, "cluster.toml"))
	if err != nil {
		return nil, err
	}
	return client.Dial(ctx, client.FromCluster(cluster, key))
}

// progress waits for more acknowledgements.
func (c *cluster) progress() {
	c.Helper()
	want := c.acks.Load() + 20
	wait.Within(c, patience, func() error {
		if got := c.acks.Load(); got < want && !c.Failed() {
			return fmt.Errorf("%d updates are acknowledged, want %d", got, want)
		}
		return nil
	})
}

func (c *cluster) underLoad(what string, action func()) {
	c.Log("testing", what)
	c.pauses = &pauses{}
	ctx, cancel := context.WithCancel(c.Context())
	var owners sync.WaitGroup
	stop := func() { cancel(); owners.Wait() }
	defer stop()
	for range 4 {
		owners.Go(func() {
			for ctx.Err() == nil && !c.Failed() {
				c.own(ctx, int(c.owners.Add(1)))
			}
		})
	}
	c.progress()
	action()
	c.progress()
	stop()
	c.Cluster.Run("status", "--dir", c.Dir, "--wait", "--timeout", patience.String()).Must()
	for id := 1; id <= 4; id++ {
		wait.For(c, func() error { return c.check(id) })
	}
	c.Logf("%d of %d updates are acknowledged; the longest pause was %v", c.acks.Load(), len(c.sent),
		c.pauses.longest.Round(time.Millisecond))
}

// own submits 100 requests with one key, at most 25 per second. Each execution would add a row.
func (c *cluster) own(ctx context.Context, owner int) {
	if owner >= len(c.keys) {
		c.Error("the load has used all keys")
		return
	}
	conn, err := c.dial(ctx, c.keys[owner])
	if err != nil {
		c.Log(err) // progress fails if this persists
		return
	}
	defer conn.Close()
	pace := time.Tick(40 * time.Millisecond)
	for i := 0; i < 100 && ctx.Err() == nil; i++ {
		<-pace
		name := fmt.Sprintf("n%d.o%d.test", i, owner)
		u := c.submit(ctx, conn.Conn(), []byte("add "+name))
		c.mu.Lock()
		c.sent[name] = u
		c.mu.Unlock()
	}
}

func (c *cluster) submit(ctx context.Context, conn api.Conn, payload []byte) update {
	first, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	result, err := conn.Submit(first, payload)
	unknown, resume := errors.AsType[*api.OutcomeUnknownError](err)
	if resume {
		second, cancel := context.WithTimeout(ctx, 5*time.Second)
		defer cancel()
		result, err = conn.Resume(second, unknown.Seq, payload)
	}
	if err != nil {
		return update{outcome: api.OutcomeOf(err, resume)}
	}
	id, err := strconv.ParseInt(string(result.Value), 10, 64)
	if err != nil || id == 0 {
		c.Errorf("%s: got %q", payload, result.Value)
	}
	c.acks.Add(1)
	c.pauses.acknowledged()
	return update{api.Executed, id}
}

// check compares a replica's database with what the clients were told.
func (c *cluster) check(id int) error {
	db, err := sql.Open("sqlite", "file:"+filepath.Join(c.DirOf(id), "names.db")+"?mode=ro")
	c.must(err)
	defer db.Close()
	if c.retired > 0 { // each replica has migrated, and not only the f+1 that have answered
		var n int
		if err := db.QueryRow("SELECT count(*) FROM names WHERE retired").Scan(&n); err != nil || n != c.retired {
			return fmt.Errorf("r%d has %d of %d retired names: %v", id, n, c.retired, err)
		}
	}
	rows, err := db.Query("SELECT name, id FROM names")
	if err != nil {
		return err
	}
	defer rows.Close()
	stored := map[string]int64{}
	for rows.Next() {
		var name string
		var row int64
		c.must(rows.Scan(&name, &row))
		u, sent := c.sent[name]
		if stored[name] != 0 || !sent || u.outcome == api.NotExecuted || u.id != 0 && u.id != row {
			c.Fatalf("r%d has %s with ID %d (earlier ID: %d), but its client was told %+v", id, name, row, stored[name], u)
		}
		stored[name] = row
	}
	for name, u := range c.sent {
		if u.outcome == api.Executed && stored[name] == 0 {
			return errors.Join(fmt.Errorf("r%d lacks %s", id, name), rows.Err())
		}
	}
	return rows.Err()
}
