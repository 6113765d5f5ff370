package e2e

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/internal/lab/testcluster"

	"github.com/primebft/prime/internal/lab/proctest"
)

// moment is from when a backup is, as commands say it.
type moment struct {
	Ordinal uint64    `json:"ordinal"`
	Time    time.Time `json:"time"`
}

// decoded is what a command that has to succeed prints as JSON. It may say more on standard error.
func decoded[T any](t *testing.T, args ...string) (v T) {
	t.Helper()
	r := prime(t, nil, append(args, "--json")...)
	if err := json.Unmarshal([]byte(r.out), &v); err != nil || r.code != 0 {
		t.Fatalf("prime %s: exit %d, %v\n%s%s", strings.Join(args, " "), r.code, err, r.out, r.err)
	}
	return v
}

// stores lets all replicas run the application that answers each update with how many there have been.
func (c *cluster) stores() {
	c.t.Helper()
	c.set("node.toml", "kind", `"store"`)
	c.set("node.toml", "store_bytes", `"1MiB"`)
}

// counts checks that a replica counts an update as the one after so many. The client, whose key is in keyDir, knows
// only f+1 replicas, so it needs that replica's result.
func (c *cluster) counts(keyDir string, replica int, before uint64) {
	c.t.Helper()
	cfg, err := client.Load(filepath.Join(c.folder(replica), "cluster.toml"), filepath.Join(keyDir, "client.key"))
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
func restoredAt(t *testing.T, dir string, want moment) {
	t.Helper()
	got := decoded[struct{ Restored moment }](t, "status", "--dir", dir, "--wait").Restored
	if got.Ordinal != want.Ordinal || !got.Time.Equal(want.Time) {
		t.Errorf("%s is restored from %+v, and the backup is of %+v", dir, got, want)
	}
	says := "from a backup as of " + want.Time.Local().Format(time.DateTime)
	if out := statusOf(t, dir); !strings.Contains(out, says) {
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
		select {
		case <-backup.Ended():
			running = false
		default:
		}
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
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	safe := t.TempDir() // a machine that is no replica
	file := filepath.Join(safe, "monday.backup")
	old := newCluster(t, filepath.Join(t.TempDir(), "old"), "--readers", "any")
	old.set("cluster.toml", "checkpoint_ordinals", "64")
	old.stores()
	copyInto(t, safe, old.folder(1), "cluster.toml")
	keyDir := t.TempDir() // the restored clusters admit the clients of the backup
	copyInto(t, keyDir, old.dir, "client.key")
	old.start(1, 2, 3, 4)
	taken, updates := old.backUpUnderLoad(safe, file)
	refuse(t, 2, []string{"backup", "--dir", safe, file}, "already exists")
	old.kill(1, 2, 3, 4)
	if err := os.RemoveAll(old.dir); err != nil {
		t.Fatal(err)
	}

	c := newCluster(t, filepath.Join(t.TempDir(), "new"))
	c.stores()
	decoded[struct{}](t, "restore", "--dir", c.dir, "--operator-key", filepath.Join(c.dir, "operator.key"),
		"--trust", safe, "--yes", file)
	c.start(1, 2, 3, 4)
	c.counts(keyDir, 3, updates)
	again := decoded[moment](t, "backup", "--dir", c.dir, "--newest", filepath.Join(safe, "tuesday.backup"))
	if again.Ordinal < taken.Ordinal {
		t.Errorf("a backup of the restored cluster is of %+v", again)
	}
	restoredAt(t, c.dir, taken)
	c.kill(1)
	c.start(1)
	c.counts(keyDir, 1, updates+1)
	restoredAt(t, c.folder(1), taken)
	c.kill(1, 2, 3, 4)

	c = separateMachines(t, file)
	c.start(1, 2, 3, 4)
	c.counts(keyDir, 4, updates)
	restoredAt(t, c.folder(4), taken)
}

// separateMachines restores a backup where no key travels, two operators have to sign, and only r1 gets the file.
func separateMachines(t *testing.T, file string) *cluster {
	t.Helper()
	c := &cluster{t: t, dir: t.TempDir(), base: freePorts(t, 8), run: make([]*proctest.Process, 5)}
	desk := t.TempDir()
	signed := filepath.Join(desk, "restore.json")
	join := []string{"join", "--preset", "local", "--quorum", "2"}
	keys := []string{filepath.Join(desk, "anna.key"), filepath.Join(desk, "bert.key")}
	for _, key := range keys {
		join = append(join, "--operator", strings.TrimSpace(must(t, "operators", "keygen", key)))
	}
	for i := 1; i <= 4; i++ {
		must(t, "keygen", "--dir", c.folder(i), "--id", fmt.Sprint(i), "--base-port", fmt.Sprint(c.base))
		join = append(join, filepath.Join(c.folder(i), fmt.Sprintf("r%d.public.toml", i)))
	}
	for i := 1; i <= 4; i++ {
		must(t, append(join, "--dir", c.folder(i))...)
	}
	c.stores()
	copyInto(t, desk, c.folder(1), "cluster.toml", "operators.toml")
	for i, want := range []string{"signed", "restored"} {
		if i > 0 {
			refuse(t, 2, []string{"restore", "--dir", c.folder(1), "--signed", signed}, "1 operators have signed")
		}
		got := decoded[struct{ Outcome string }](t, "restore", "--dir", desk, "--operator-key", keys[i], "--signed", signed,
			"--trust", "none", "--yes", file)
		if got.Outcome != want {
			t.Fatalf("after %d signatures: %s", i+1, got.Outcome)
		}
	}
	must(t, "restore", "--dir", c.folder(1), "--signed", signed, file)
	for i := 2; i <= 4; i++ {
		must(t, "restore", "--dir", c.folder(i), "--signed", signed)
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
