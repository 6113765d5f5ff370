package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/ops/rejuvenate"
	"github.com/primebft/prime/internal/proto/group"
)

// TestRejuvenateUsage: what cannot work is said at once, with what to do.
func TestRejuvenateUsage(t *testing.T) {
	t.Parallel()
	old, c := serveFirstRules(t), serveChangeable(t, group.MustNew(1, 0))
	replica := filepath.Join(t.TempDir(), "c")
	must(t, "init", "--dir", replica)
	for _, test := range []struct{ args, says string }{
		{"--dir " + c.dir, "--command is missing"},
		{"--dir " + c.dir + " --command true", "--every TIME"},
		{"--dir " + c.dir + " --command true --every -1h", "--every"},
		{"--dir " + c.dir + " --command true --once --timeout 0s", "--timeout"},
		{"--dir " + filepath.Join(replica, "r1") + " --command true --once", "is a replica directory"},
		{"--dir " + old.dir + " --command true --once", "prime change rules=9"},
		{"--dir " + t.TempDir() + " --dry-run", "cluster.toml"},
	} {
		r := command(append([]string{"rejuvenate"}, strings.Fields(test.args)...)...)
		if r.code != exitUsage || !strings.Contains(r.err, test.says) {
			t.Errorf("%s: exit %d: %s", test.args, r.code, r.err)
		}
	}
}

// TestRejuvenateDryRun: it says how the replicas are and whose turn it is, keeps nothing, and has an exit code
// for scripts.
func TestRejuvenateDryRun(t *testing.T) {
	t.Parallel()
	c := serveChangeable(t, group.MustNew(1, 0))
	r := command("rejuvenate", "--dir", c.dir, "--dry-run", "--json")
	v := decode[turnView](t, r.out)
	if r.code != 0 || !v.Safe || v.Next != 3 || len(v.Replicas) != 4 || !v.Replicas[0].Leads || v.Epoch != 1 {
		t.Errorf("exit %d: %s%s", r.code, r.out, r.err)
	}
	c.away(2)
	r = command("rejuvenate", "--dir", c.dir, "--dry-run")
	if r.code != exitFailed || !strings.Contains(r.out, "r2 is next") || !strings.Contains(r.err, "r2: ") {
		t.Errorf("exit %d: %s%s", r.code, r.out, r.err)
	}
	if _, err := os.Stat(c.path(rejuvenate.Folder)); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("it has kept something: %v", err)
	}
}

// saveSchedule writes the scheduler's schedule.json.
func saveSchedule(t *testing.T, c *changeable, state func(config.Cluster) string) {
	t.Helper()
	cluster, err := config.LoadCluster(c.path(config.ClusterFile))
	if err != nil {
		t.Fatal(err)
	}
	memory, err := rejuvenate.Open(c.dir, cluster)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(memory.Write("schedule.json", []byte(state(cluster))), memory.Close()); err != nil {
		t.Fatal(err)
	}
}

func TestRejuvenateDryRunShowsIncompleteTurn(t *testing.T) {
	t.Parallel()
	c := serveChangeable(t, group.MustNew(1, 0))
	saveSchedule(t, c, func(cluster config.Cluster) string {
		return fmt.Sprintf(`{"incomplete": [{"replica": 3, "permanent": "%x"}]}`, cluster.Replicas[2].Permanent())
	})
	if out := command("rejuvenate", "--dir", c.dir, "--dry-run").out; strings.Count(out, "(incomplete)") != 1 {
		t.Errorf("want one incomplete turn: %s", out)
	}
	out := command("rejuvenate", "--dir", c.dir, "--dry-run", "--json").out
	if !decode[turnView](t, out).Replicas[2].Incomplete {
		t.Errorf("want an incomplete turn of r3: %s", out)
	}
}

// With --every, a signal ends the command with 0, so only the warning shows that an intrusion still counts.
func TestRejuvenateWarnsOfIncompleteTurn(t *testing.T) {
	t.Parallel()
	const completing = `{"incomplete": [{"replica": 3}]}`
	for name, test := range map[string]struct {
		state, plan    string
		code, warnings int
	}{
		"between turns":           {`{}`, "--every=24h", exitDone, 0},
		"after the script":        {`{"under": {"replica": "r3", "ended": true}}`, "--every=24h", exitDone, 1},
		"a replica is behind":     {completing, "--every=24h", exitDone, 1},
		"behind, in a single run": {completing, "--once", exitFailed, 1},
	} {
		t.Run(name, func(t *testing.T) {
			c := serveChangeable(t, group.MustNew(1, 0))
			saveSchedule(t, c, func(config.Cluster) string { return test.state })
			ctx, stop := context.WithCancel(t.Context())
			stop()
			var out, log strings.Builder
			code := runContext(ctx, []string{"rejuvenate", "--dir", c.dir, "--command", "false", test.plan},
				strings.NewReader(""), &out, &log)
			warnings := strings.Count(log.String(), "warning: the turn of r3 is incomplete")
			if code != test.code || warnings != test.warnings {
				t.Errorf("exit %d with %d warnings, want %d with %d: %s%s", code, warnings, test.code, test.warnings,
					&out, &log)
			}
		})
	}
}

// TestRejuvenateFindsRenumberedReplica: r4 has become r2, and the directory of the removed r2 is still there.
func TestRejuvenateFindsRenumberedReplica(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "cluster")
	must(t, "init", "--dir", dir)
	cluster, err := config.LoadCluster(filepath.Join(dir, config.ClusterFile))
	if err != nil {
		t.Fatal(err)
	}
	r := cluster.Replicas[3]
	r.ID = 2
	if got, want := (&turnScript{dir: dir}).folder(r), filepath.Join(dir, "r4"); got != want {
		t.Errorf("PRIME_DIR is %q, want %q", got, want)
	}
}

// TestRejuvenateSkipsOtherDirectories: PRIME_DIR is neither another replica's directory that has the right name, nor a
// directory that has only a copy of the key.
func TestRejuvenateSkipsOtherDirectories(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "cluster")
	must(t, "init", "--dir", dir)
	cluster, err := config.LoadCluster(filepath.Join(dir, config.ClusterFile))
	if err != nil {
		t.Fatal(err)
	}
	w, r := &turnScript{dir: dir}, cluster.Replicas[3]
	r.ID = 2
	key, err := os.ReadFile(filepath.Join(dir, "r4", config.KeyFile))
	if err := errors.Join(err, os.Remove(filepath.Join(dir, "r1", config.NodeFile)),
		os.WriteFile(filepath.Join(dir, "r1", config.KeyFile), key, 0o600)); err != nil {
		t.Fatal(err)
	}
	if got, want := w.folder(r), filepath.Join(dir, "r4"); got != want {
		t.Errorf("PRIME_DIR is %q, want %q", got, want)
	}
	if err := errors.Join(os.RemoveAll(filepath.Join(dir, "r1")), os.RemoveAll(filepath.Join(dir, "r4"))); err != nil {
		t.Fatal(err)
	}
	if got := w.folder(r); got != "" {
		t.Errorf("PRIME_DIR is %q, which belongs to another replica", got)
	}
}

// TestRejuvenateCommand: the operator's command gets what it needs to find the replica. When it fails, nobody
// else is cleaned.
func TestRejuvenateCommand(t *testing.T) {
	if testing.Short() {
		t.Skip("needs sh: make test-all runs it")
	}
	t.Parallel()
	c := serveChangeable(t, group.MustNew(1, 0))
	must(t, "init", "--dir", c.path("made"))
	// Its key belongs to another cluster. Without a readable key, the directory's name decides.
	err := errors.Join(os.Rename(c.path("made/r3"), c.path("r3")), os.Remove(c.path("r3/"+config.KeyFile)))
	if err != nil {
		t.Fatal(err)
	}
	r := command("rejuvenate", "--dir", c.dir, "--once", "--command",
		`echo "$PRIME_REPLICA at $PRIME_HOST in $PRIME_DIR"; exit 7`)
	if r.code != exitFailed || !strings.Contains(r.err, "r3 at 127.0.0.1 in "+c.path("r3")+"\n") ||
		!strings.Contains(r.err, "exit status 7") || !strings.Contains(r.out, "rejuvenating r3") {
		t.Errorf("exit %d: %s%s", r.code, r.out, r.err)
	}
}
