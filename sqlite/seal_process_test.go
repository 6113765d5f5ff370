package sqlite_test

import (
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/proctest"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/service"
	"github.com/primebft/prime/sqlite"
	"github.com/primebft/prime/sqlite/internal/conversion"
)

// buildVariable makes the test binary run as a build of a service whose application version 1 changes SQLite.
const buildVariable = "PRIME_TEST_BUILD"

type build string

const (
	oldBuild build = "old"
	newBuild build = "new" // it only claims to have another SQLite
	// convertingBuild is like oldBuild, but already converts a small database to the format of large ones.
	convertingBuild build = "converting"
	overtakenBuild  build = "overtaken" // see overtakenDB
)

func (b build) run() {
	if b == newBuild {
		sqlite.LinkEngine("3.99.0")
	}
	if b == convertingBuild {
		conversion.Threshold = 200_000
	}
	service.Main(service.Program{Open: openEngines})
}

func (b build) command(args ...string) *exec.Cmd {
	cmd := exec.Command(os.Args[0], args...)
	cmd.Env = append(os.Environ(), buildVariable+"="+string(b))
	return cmd
}

// executeAsBuild runs SQL that returns a value. Its parameter, if it has one, is the name of the build.
func executeAsBuild(tx *sqlite.Tx, r app.Record) (value []byte, err error) {
	var args []any
	if strings.Contains(string(r.Payload), "?") {
		args = append(args, os.Getenv(buildVariable))
	}
	err = tx.QueryRow(string(r.Payload), args...).Scan(&value)
	return value, err
}

func openEngines(cfg prime.Config, log *slog.Logger) (app.Application, error) {
	db, err := sqlite.Open(filepath.Join(cfg.Dir, "app.db"), sqlite.Rules{
		Migrations: []string{"CREATE TABLE t (name, build)", ""},
		SQLite:     map[int]string{1: "3.99.0"},
		Execute:    executeAsBuild,
		Log:        log,
	})
	if err != nil {
		return nil, err
	}
	if build(os.Getenv(buildVariable)) == overtakenBuild {
		return app.Durable(&overtakenDB{DB: db}), nil
	}
	return app.Durable(db), nil
}

// shellCluster is a cluster of that service, whose files the sqlite3 shell reads.
type shellCluster struct {
	*proctest.Cluster
	t *testing.T
}

func newShellCluster(t *testing.T, flags ...string) shellCluster {
	if _, err := exec.LookPath("sqlite3"); err != nil || testing.Short() {
		t.Skip("runs a real cluster, and needs sqlite3")
	}
	c := proctest.NewCluster(t, proctest.Build(t, proctest.Program{Package: proctest.Prime.Package, Dir: ".."}))
	c.Init(append(flags, "--app", "embedded")...)
	return shellCluster{c, t}
}

func (c shellCluster) spawn(b build, ids ...int) {
	for _, id := range ids {
		c.Procs[id] = proctest.Start(c.t, b.command("-dir", c.DirOf(id), "-admin", "off"))
	}
}

func (c shellCluster) start(b build, ids ...int) {
	c.t.Helper()
	c.spawn(b, ids...)
	c.WaitReady(ids...)
}

func (c shellCluster) follow(b build, dir string) *proctest.Process {
	return proctest.Start(c.t, c.followCommand(b, dir))
}

func (c shellCluster) followCommand(b build, dir string, flags ...string) *exec.Cmd {
	return b.command(append([]string{"follow", "-cluster", filepath.Join(c.Dir, config.ClusterFile), "-key",
		c.ClientKey(), "-dir", dir}, flags...)...)
}

func (c shellCluster) submit(sql string) {
	c.t.Helper()
	c.Run("submit", "--dir", c.Dir, "--timeout", proctest.Timeout.String(), sql).Must()
}

func (c shellCluster) insert(name string) {
	c.t.Helper()
	c.submit(fmt.Sprintf("INSERT INTO t VALUES ('%s', ?) RETURNING 1", name))
}

func (c shellCluster) shell(dir, sql string) proctest.Result {
	return proctest.Run(c.t, exec.Command("sqlite3", filepath.Join(dir, "app.db"), sql))
}

// expectRows waits until all replicas, and the followers in dirs, have the rows.
func (c shellCluster) expectRows(want string, dirs ...string) {
	c.t.Helper()
	for _, id := range c.IDs {
		dirs = append(dirs, c.DirOf(id))
	}
	for _, dir := range dirs {
		wait.For(c.t, func() error {
			got := c.shell(dir, "SELECT rowid, * FROM t")
			if strings.Join(strings.Fields(got.Out), " ") != want {
				return fmt.Errorf("%s; want %s", got, want)
			}
			return nil
		})
	}
}

// backUp needs a quorum of equal snapshots.
func (c shellCluster) backUp() (file string) {
	c.t.Helper()
	file = filepath.Join(c.t.TempDir(), "backup")
	c.Run("backup", "--dir", c.Dir, "--timeout", proctest.Timeout.String(), file).Must()
	return file
}

func expectExit(t *testing.T, p *proctest.Process, code int, text string) {
	t.Helper()
	if got := p.WaitExit(); got != code || !strings.Contains(p.Output(), text) {
		t.Fatalf("got the exit code %d, want %d and %q:\n%s", got, code, text, p.Output())
	}
}

func TestVacuumStopsNoReplica(t *testing.T) {
	c := newShellCluster(t)
	c.Set("rules", "8")
	c.SetIn(c.Dir, "rules", "8")
	c.start(oldBuild, c.IDs...)
	c.insert("a")
	c.insert("b")
	c.submit("DELETE FROM t WHERE name = 'a' RETURNING 1") // VACUUM would give b another row ID
	c.expectRows("2|b|old")
	expectExit(t, c.follow(oldBuild, c.DirOf(1)), 2, "is the data directory of a replica")

	vacuumAll := func() {
		c.Stop(c.IDs...)
		for _, id := range c.IDs {
			c.shell(c.DirOf(id), "VACUUM").Must()
		}
		c.start(oldBuild, c.IDs...)
	}
	vacuumAll() // before the first checkpoint
	c.insert("c")
	c.expectRows("2|b|old 3|c|old")
	c.backUp()
	c.insert("d")
	c.expectRows("2|b|old 3|c|old 4|d|old")
	vacuumAll()
	c.expectRows("2|b|old 3|c|old 4|d|old")

	wait.For(t, func() error { return c.shell(c.DirOf(2), "CREATE TABLE _litestream_seq (n)").Check() })
	c.insert("e")
	expectExit(t, c.Procs[2], 1, "another program has written to it")
	c.start(oldBuild, 2)
	const rows = "2|b|old 3|c|old 4|d|old 5|e|old"
	c.expectRows(rows)

	c.Change(c.Dir, "rules=9").Must()
	c.insert("f")
	c.expectRows(rows + " 6|f|old")
	c.Stop(1)
	c.Kill(2)
	for _, id := range []int{1, 2, 3} { // closed, crashed and open
		for _, sql := range []string{"INSERT INTO t VALUES (1, 1)", "CREATE TABLE u (x)", "ANALYZE", "VACUUM",
			"PRAGMA journal_mode = DELETE"} {
			if result := c.shell(c.DirOf(id), sql); result.Code == 0 {
				t.Errorf("r%d has allowed %s", id, result)
			}
		}
	}
	c.start(oldBuild, 1, 2)
	c.insert("g")
	c.expectRows(rows + " 6|f|old 7|g|old")
	c.backUp()
	for _, id := range c.IDs {
		if log := c.Procs[id].Output(); id < 3 && strings.Contains(log, "rebuilt") {
			t.Errorf("r%d has rebuilt its database:\n%s", id, log)
		}
	}
}

// TestChangeOfSQLite follows docs/operate/upgrade.md, with an operator's mistakes. Each row names the build that has
// inserted it, so equal rows show that all replicas and followers have executed each record with the same one.
func TestChangeOfSQLite(t *testing.T) {
	const needsOld, needsNew = "version 0 needs SQLite 3.54.1", "version 1 needs SQLite 3.99.0"
	c := newShellCluster(t)
	c.start(oldBuild, c.IDs...)
	followerDir := t.TempDir()
	follower := c.follow(oldBuild, followerDir)
	follower.WaitText(" is at ordinal ") // the shell would create the file
	c.insert("a")
	backup := c.backUp()
	c.insert("b")
	c.expectRows("1|a|old 2|b|old", followerDir)

	c.Stop(2)
	c.spawn(newBuild, 2) // too early
	c.insert("c")
	expectExit(t, c.Procs[2], 2, needsOld)
	c.start(oldBuild, 2)
	c.expectRows("1|a|old 2|b|old 3|c|old", followerDir)

	c.Stop(4)
	change := proctest.Start(t, exec.Command(c.Program, "change", "--dir", c.Dir, "--operator-key", c.OperatorKey(),
		"--yes", "--absent", "4", "application_version=1"))
	for old := []int{1, 2, 3}; len(old) > 0; { // the last one may need its peers to reach the switch
		var i int
		wait.For(t, func() error {
			i = slices.IndexFunc(old, func(id int) bool { return !c.Procs[id].Running() })
			if i < 0 {
				return fmt.Errorf("the replicas %v still run the old build", old)
			}
			return nil
		})
		expectExit(t, c.Procs[old[i]], 2, needsNew)
		c.spawn(newBuild, old[i])
		old = slices.Delete(old, i, i+1)
	}
	expectExit(t, change, 0, "")
	c.WaitReady(1, 2, 3)
	c.insert("d")
	expectExit(t, follower, 2, needsNew)

	c.spawn(oldBuild, 4) // it has missed the switch
	expectExit(t, c.Procs[4], 2, needsNew)
	c.start(newBuild, 4)
	newFollowerDir := t.TempDir()
	c.follow(newBuild, followerDir).WaitText(" is at ordinal ")
	c.follow(newBuild, newFollowerDir).WaitText(" is at ordinal ")
	c.insert("e")
	c.expectRows("1|a|old 2|b|old 3|c|old 4|d|new 5|e|new", followerDir, newFollowerDir)
	c.backUp()
	c.Kill(c.IDs...)

	restored := newShellCluster(t)
	restored.Run("restore", "--dir", restored.Dir, "--operator-key", restored.OperatorKey(), "--trust", c.Dir, "--yes",
		"--application-version", "1", backup).Must()
	restored.start(newBuild, restored.IDs...)
	restored.insert("z")
	restored.expectRows("1|a|old 2|z|new")
	restored.backUp()
}
