package e2e

import (
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/internal/lab/proctest"
	"github.com/primebft/prime/internal/lab/testcluster"
)

// moment is from when a backup is, as commands say it.
type moment struct {
	Ordinal uint64    `json:"ordinal"`
	Time    time.Time `json:"time"`
}

// decoded is what a command that has to succeed prints as JSON. It may say more on standard error.
func decoded[T any](t *testing.T, args ...string) T {
	t.Helper()
	return proctest.Decode[T](t, prime(t, nil, append(args, "--json")...).Must())
}

// stores lets all replicas run the application that answers each update with how many there have been.
func (c *cluster) stores() {
	c.t.Helper()
	c.Set("kind", `"store"`)
	c.Set("store_bytes", `"1MiB"`)
}

// counts checks that a replica counts an update as the one after so many. The client, whose key is in keyDir, knows
// only f+1 replicas, so it needs that replica's result.
func (c *cluster) counts(keyDir string, replica int, before uint64) {
	c.t.Helper()
	cfg, err := client.Load(filepath.Join(c.DirOf(replica), "cluster.toml"), filepath.Join(keyDir, "client.key"))
	if err != nil {
		c.t.Fatal(err)
	}
	cfg.Replicas = []client.Replica{cfg.Replicas[replica-1], cfg.Replicas[replica%4]}
	cfg.Epoch, cfg.Home, cfg.Timeout, cfg.ClusterFile = 0, replica, patience, ""
	conn := testcluster.Dial(c.t, cfg)
	defer conn.Close()
	r, err := conn.Submit(c.t.Context(), []byte("one more"))
	if err != nil || len(r.Value) != 8 || binary.BigEndian.Uint64(r.Value) != before+1 {
		c.t.Fatalf("r%d answers %x to the update after %d: %v", replica, r.Value, before, err)
	}
}

// restoredAt demands that prime status of a folder says from when the state is.
func (c *cluster) restoredAt(dir string, want moment) {
	t := c.t
	t.Helper()
	got := decoded[struct{ Restored moment }](t, "status", "--dir", dir, "--wait").Restored
	if got.Ordinal != want.Ordinal || !got.Time.Equal(want.Time) {
		t.Errorf("%s is restored from %+v, and the backup is of %+v", dir, got, want)
	}
	says := "from a backup as of " + want.Time.Local().Format(time.DateTime)
	if out := c.Status(dir); !strings.Contains(out, says) {
		t.Errorf("no %q in\n%s", says, out)
	}
}

// backUpUnderLoad takes a backup while updates come, and returns from when it is and how many updates it has.
func (c *cluster) backUpUnderLoad(dir, file string) (taken moment, updates uint64) {
	t := c.t
	t.Helper()
	load := c.stream(2)
	step := func() {
		load.send(3)
		load.p.WaitOutput("results", func(text string) bool { return strings.Count(text, "\n") >= load.sent })
	}
	for range 10 {
		step()
	}
	before := uint64(load.sent)
	backup := spawn(t, "prime", "backup", "--dir", dir, "--timeout", patience.String(), file)
	for running := true; running; step() {
		running = backup.Running()
	}
	load.end()
	if code := backup.WaitExit(); code != 0 {
		t.Fatalf("prime backup: exit %d", code)
	}
	taken = decoded[moment](t, "backup", "check", "--trust", dir, file)
	for line := range strings.Lines(load.p.Output()) {
		var ordinal, index uint64
		if _, err := fmt.Sscanf(line, "%d.%d", &ordinal, &index); err == nil && ordinal <= taken.Ordinal {
			updates++
		}
	}
	if updates < before || updates >= uint64(load.sent) {
		t.Fatalf("the backup has %d updates; %d had results before it, and %d after", updates, before, load.sent)
	}
	return taken, updates
}

// TestBackupAndRestore: a cluster under load is backed up, and all its folders are deleted. A new one has everything up
// to the backup, and says from when that is.
func TestBackupAndRestore(t *testing.T) {
	safe := t.TempDir() // a machine that is no replica
	file := filepath.Join(safe, "monday.backup")
	old := newCluster(t, "--readers", "any")
	old.Set("checkpoint_ordinals", "64")
	old.stores()
	copyInto(t, safe, old.DirOf(1), "cluster.toml")
	keyDir := t.TempDir() // the restored clusters admit the clients of the backup
	copyInto(t, keyDir, old.Dir, "client.key")
	old.Start(1, 2, 3, 4)
	taken, updates := old.backUpUnderLoad(safe, file)
	refuse(t, 2, []string{"backup", "--dir", safe, file}, "already exists")
	old.Kill(1, 2, 3, 4)
	if err := os.RemoveAll(old.Dir); err != nil {
		t.Fatal(err)
	}

	c := newCluster(t)
	c.stores()
	decoded[struct{}](t, "restore", "--dir", c.Dir, "--operator-key", c.OperatorKey(),
		"--trust", safe, "--yes", file)
	c.Start(1, 2, 3, 4)
	c.counts(keyDir, 3, updates)
	again := decoded[moment](t, "backup", "--dir", c.Dir, "--newest", filepath.Join(safe, "tuesday.backup"))
	if again.Ordinal < taken.Ordinal {
		t.Errorf("a backup of the restored cluster is of %+v", again)
	}
	c.restoredAt(c.Dir, taken)
	c.Kill(1)
	c.Start(1)
	c.counts(keyDir, 1, updates+1)
	c.restoredAt(c.DirOf(1), taken)
	c.Kill(1, 2, 3, 4)

	c = separateMachines(t, file)
	c.Start(1, 2, 3, 4)
	c.counts(keyDir, 4, updates)
	c.restoredAt(c.DirOf(4), taken)
}

// separateMachines restores a backup where no key travels, two operators have to sign, and only r1 gets the file.
func separateMachines(t *testing.T, file string) *cluster {
	t.Helper()
	c, desk := blankCluster(t), t.TempDir()
	signed := filepath.Join(desk, "restore.json")
	join := []string{"join", "--preset", "local", "--quorum", "2"}
	keys := []string{filepath.Join(desk, "anna.key"), filepath.Join(desk, "bert.key")}
	for _, key := range keys {
		join = append(join, "--operator", strings.TrimSpace(must(t, "operators", "keygen", key)))
	}
	join = append(join, c.keygen(4, nil)...)
	for i := 1; i <= 4; i++ {
		must(t, append(join, "--dir", c.DirOf(i))...)
	}
	c.stores()
	copyInto(t, desk, c.DirOf(1), "cluster.toml", "operators.toml")
	for i, want := range []string{"signed", "restored"} {
		if i > 0 {
			refuse(t, 2, []string{"restore", "--dir", c.DirOf(1), "--signed", signed}, "1 operators have signed")
		}
		got := decoded[struct{ Outcome string }](t, "restore", "--dir", desk, "--operator-key", keys[i], "--signed", signed,
			"--trust", "none", "--yes", file)
		if got.Outcome != want {
			t.Fatalf("after %d signatures: %s", i+1, got.Outcome)
		}
	}
	must(t, "restore", "--dir", c.DirOf(1), "--signed", signed, file)
	for i := 2; i <= 4; i++ {
		must(t, "restore", "--dir", c.DirOf(i), "--signed", signed)
	}
	return c
}

// copyInto copies files from one folder to another.
func copyInto(t *testing.T, to, from string, names ...string) {
	t.Helper()
	for _, name := range names {
		text, err := os.ReadFile(filepath.Join(from, name))
		if err == nil {
			err = os.WriteFile(filepath.Join(to, name), text, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}
