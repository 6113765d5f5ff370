package releases

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/proctest"
	"github.com/primebft/prime/internal/lab/wait"
)

var raise = fmt.Sprint("rules=", config.NewestRules)

// newSQLCluster has a release make a cluster for the program sql.
func newSQLCluster(t *testing.T, by *release) *replicas {
	t.Helper()
	c := newCluster(t, by)
	c.application("embedded")
	c.kind, c.program = "sql", sqlProgram
	return c
}

// waitForFormat waits until all databases have a file format. The first record with rules 9 converts 1 to 2.
func (c *replicas) waitForFormat(want string) {
	c.t.Helper()
	for _, id := range c.IDs {
		wait.For(c.t, func() error {
			if got := today.run(c.t, "sql", "format", c.DirOf(id)).Must(); got != want {
				return fmt.Errorf("the database of r%d has format %s, want %s", id, got, want)
			}
			return nil
		})
	}
}

// checkEqualStates checks that each database has every acknowledged row once, and equals the others. It also has the
// replicas compare their snapshots, which contain the module's own state, and requires the vote of each.
func (c *replicas) checkEqualStates(acknowledged []update) {
	c.t.Helper()
	last := c.status(1).Ordinal
	for _, id := range c.IDs {
		c.reach(id, last)
	}
	c.backUp()
	for _, id := range c.IDs {
		wait.For(c.t, func() error {
			s := proctest.Decode[struct {
				Health      struct{ Condition string }
				Checkpoints struct{ Last, Stable uint64 }
			}](c.t, c.Status(c.DirOf(id), "--json"))
			if s.Health.Condition != "ok" || s.Checkpoints.Stable < last || s.Checkpoints.Last != s.Checkpoints.Stable {
				return fmt.Errorf("r%d has %+v, want a stable checkpoint of its own after ordinal %d", id, s, last)
			}
			return nil
		})
		if log := c.Procs[id].Output(); strings.Contains(log, "level=ERROR") {
			c.t.Errorf("r%d has logged an error:\n%s", id, log)
		}
	}
	wait.For(c.t, func() error {
		first := c.checkRows(1, acknowledged)
		for _, id := range c.IDs[1:] {
			if !reflect.DeepEqual(c.checkRows(id, acknowledged), first) {
				return fmt.Errorf("the tables of r1 and r%d differ", id)
			}
		}
		return nil
	})
}

// TestRestoreOfSQLService: a backup of the latest release's SQL service is restored into a new cluster, which raises
// the protocol version, or into one of the backup's version, whose operators raise it later.
func TestRestoreOfSQLService(t *testing.T) {
	old, backup := newSQLCluster(t, latest), filepath.Join(t.TempDir(), "backup")
	old.start(latest, old.IDs...)
	client := old.client(latest, 4, 16)
	client.more(50)
	before := client.end()
	latest.prime(t, "backup", "--dir", old.Dir, "--key", old.ClientKey(), "--timeout", patience.String(), backup)
	old.Stop(old.IDs...)

	for name, creator := range map[string]*release{"raised by the restore": today, "raised afterwards": latest} {
		t.Run(name, func(t *testing.T) {
			c := newSQLCluster(t, creator)
			today.prime(t, "restore", "--dir", c.Dir, "--operator-key", c.OperatorKey(), "--trust", old.Dir,
				"--own-settings", "--yes", backup)
			c.start(today, c.IDs...)
			submit := func(payload string) update {
				answer := proctest.Decode[struct{ Result []byte }](t, c.submitJSON(1, payload))
				return update{Payload: payload, Value: answer.Result}
			}
			acknowledged := append(slices.Clip(before), submit("after the restore"))
			if creator == latest {
				c.waitForFormat("1")
				c.Change(c.DirOf(1), raise).Must()
				acknowledged = append(acknowledged, submit("after the raise"))
			}
			c.waitForFormat("2")
			c.Change(c.DirOf(1), "application_version=1").Must()
			c.checkEqualStates(append(acknowledged, submit("after the migration")))
		})
	}
}

// TestRebuiltSocketApplications: today's app/remote runs at replicas of the latest release, during their rolling
// upgrade, and after the raise.
func TestRebuiltSocketApplications(t *testing.T) {
	c := newCluster(t, latest)
	c.application("socket")
	application, running := today.program(t, "app-socket"), map[int]*proctest.Process{}
	attach := func(id int) {
		running[id] = spawn(t, application, filepath.Join(c.DirOf(id), "app.sock"), filepath.Join(c.DirOf(id), "words"))
	}
	c.start(latest, c.IDs...)
	for _, id := range c.IDs {
		attach(id)
	}
	l := c.startLoad(latest)
	l.upgrade(func(id int) {
		running[id].Kill()
		attach(id)
	})
	l.reconfigure(raise)
	l.end()
}

// TestSQLModuleOfLatestReleaseDoesNotCompile: that module ignores Record.Rules. With today's engine, it would accept the
// raise, and diverge from the replicas that convert their databases.
func TestSQLModuleOfLatestReleaseDoesNotCompile(t *testing.T) {
	module, err := filepath.Abs(filepath.Join(root, "sqlite"))
	if err != nil {
		t.Fatal(err)
	}
	replace := map[string]string{} // today's files by the release's
	current, _ := filepath.Glob(filepath.Join(module, "*.go"))
	for _, file := range current {
		replace[file] = ""
	}
	released, _ := filepath.Glob(filepath.Join(latest.source(t), "sqlite", "*.go"))
	for _, file := range released {
		replace[filepath.Join(module, filepath.Base(file))] = file
	}
	overlay := filepath.Join(t.TempDir(), "overlay.json")
	text, _ := json.Marshal(map[string]any{"Replace": replace})
	if err := os.WriteFile(overlay, text, 0o600); err != nil {
		t.Fatal(err)
	}
	err = run(module, "go", "build", "-overlay", overlay, ".")
	if err == nil || !strings.Contains(err.Error(), "undefined: vfs.OpenFile") {
		t.Errorf("error %v; package vfs must not have a function OpenFile", err)
	}
}
