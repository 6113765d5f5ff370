package releases

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/primebft/prime/internal/lab/proctest"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/sys/ports"
)

// replicas are those of one cluster.
type replicas struct {
	t        *testing.T
	dir      string
	all      []int            // ids
	program  []string         // that the replicas run in, and its arguments but the folder
	more     map[int][]string // arguments after that, by replica
	kind     string           // of the application
	running  map[int]*proctest.Process
	detach   map[int]context.CancelFunc // ends the application that startTally has attached
	operator string                     // public key that was installed, of whoever may change the cluster; "": none
	manager  string                     // directory with the addresses for commands; "": a replica's
	since    status                     // what is known of the stream before anything was watched: its state at an ordinal
	watchers []*proctest.Process        // each prints a part of the stream; the newest, what its end is
}

// newCluster has a release make a cluster. The results of its application are digests of the whole stream.
func newCluster(t *testing.T, by *release, flags ...string) *replicas {
	t.Helper()
	c := &replicas{t: t, dir: filepath.Join(t.TempDir(), "c"), running: map[int]*proctest.Process{},
		program: []string{"prime", "run", "--dir"}}
	base, err := ports.Reserve(2 * 7)
	if err != nil {
		t.Fatal(err)
	}
	text := by.prime(t, append([]string{"init", "--json", "--dir", c.dir, "--base-port", fmt.Sprint(base)}, flags...)...)
	var told struct{ Replicas []struct{ ID int } }
	if err := json.Unmarshal([]byte(text), &told); err != nil || len(told.Replicas) == 0 {
		t.Fatalf("%v in %s", err, text)
	}
	for _, r := range told.Replicas {
		c.all = append(c.all, r.ID)
	}
	c.application("digest")
	return c
}

// application chooses the application.
func (c *replicas) application(kind string) {
	c.t.Helper()
	c.kind = kind
	c.set("kind", strconv.Quote(kind))
}

func (c *replicas) folder(id int) string { return filepath.Join(c.dir, "r"+strconv.Itoa(id)) }

// set changes a setting everywhere.
func (c *replicas) set(name, value string) {
	c.t.Helper()
	c.setIn(filepath.Join(c.dir, "r*"), name, value)
}

// setIn changes a setting in the data directories that match a pattern.
func (c *replicas) setIn(dirs, name, value string) {
	c.t.Helper()
	line, found := regexp.MustCompile(`(?m)^#?`+name+` = .*$`), false
	files, err := filepath.Glob(filepath.Join(dirs, "*.toml"))
	if err != nil {
		c.t.Fatal(err)
	}
	for _, file := range files {
		before, err := os.ReadFile(file)
		if err != nil {
			c.t.Fatal(err)
		}
		if !line.Match(before) {
			continue
		}
		found = true
		if err := os.WriteFile(file, line.ReplaceAll(before, []byte(name+" = "+value)), 0o600); err != nil {
			c.t.Fatal(err)
		}
	}
	if !found {
		c.t.Fatalf("there is no setting %s", name)
	}
}

// spawn runs a replica in a release's program, and does not wait for it.
func (c *replicas) spawn(r *release, id int) {
	c.t.Helper()
	args := slices.Concat(c.program, []string{c.folder(id)}, c.more[id])
	args[0] = r.program(c.t, args[0])
	c.running[id] = spawn(c.t, args...)
}

// start runs replicas in a release's program, waits until they are ready, and has the last one's stream printed.
func (c *replicas) start(r *release, ids ...int) {
	c.t.Helper()
	for _, id := range ids {
		c.spawn(r, id)
	}
	for _, id := range ids {
		c.ready(id)
	}
	if c.program[0] != "prime" { // they print what their applications get
		for _, id := range ids {
			c.watchers = append(c.watchers, c.running[id])
		}
		if r == release1 { // which had no control socket there
			return
		}
	}
	if r != release1 { // only its own command speaks version 1 of the control socket
		r = today
	}
	c.watchWith(r, ids[len(ids)-1])
}

// watchWith has a replica's stream printed, from the oldest ordinal that it holds.
func (c *replicas) watchWith(r *release, id int) {
	c.t.Helper()
	c.watchers = append(c.watchers, spawn(c.t, r.program(c.t, "prime"), "watch", "--dir", c.folder(id), "--json",
		"--from", fmt.Sprint(max(1, c.statusWith(r, id).Oldest))))
}

// ready waits until a replica is ready. That has to be with what is in its folder, and not with the state of others.
func (c *replicas) ready(id int) {
	c.t.Helper()
	anew := func(line string) bool { return strings.Contains(line, "takes part in nothing") }
	lines := c.running[id].WaitLines("ready", func(lines []string) bool {
		return slices.Contains(lines, "ready") || slices.ContainsFunc(lines, anew)
	})
	if i := slices.IndexFunc(lines, anew); i >= 0 {
		c.t.Fatalf("r%d does not go on with its folder: %s", id, lines[i])
	}
}

// someone waits until a replica that runs prints one of some texts.
func (c *replicas) someone(texts ...string) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), patience)
	defer cancel()
	seen := map[int]int{} // lines, by replica
	if err := wait.Poll(ctx, func() error {
		for id, p := range c.running {
			for _, line := range p.Lines()[seen[id]:] {
				if slices.ContainsFunc(texts, func(text string) bool { return strings.Contains(line, text) }) {
					return nil
				}
				seen[id]++
			}
		}
		return fmt.Errorf("no replica says one of %q", texts)
	}); err != nil {
		c.t.Fatal(err)
	}
}

// kill ends replicas at once, as a loss of power would.
func (c *replicas) kill(ids ...int) {
	c.t.Helper()
	for _, id := range ids {
		c.running[id].Signal(syscall.SIGKILL)
	}
	for _, id := range ids {
		c.running[id].WaitExit()
		delete(c.running, id)
	}
}

// stop ends replicas as an operator does.
func (c *replicas) stop(ids ...int) {
	c.t.Helper()
	for _, id := range ids {
		c.running[id].Signal(syscall.SIGTERM)
	}
	for _, id := range ids {
		if code := c.running[id].WaitExit(); code != 0 {
			c.t.Errorf("r%d: exit code %d", id, code)
		}
		delete(c.running, id)
	}
}

// status is the part of prime status --json that tests look at.
type status struct {
	Epoch     uint32 `json:"epoch"`
	Ordinal   uint64 `json:"ordinal"`
	Oldest    uint64 `json:"oldest"`
	Delivered uint64 `json:"delivered"`
	Digest    string `json:"stream_digest"`
	Blacklist []int  `json:"blacklist"`
	Work      struct {
		Withheld bool `json:"withheld"`
	} `json:"work"`
}

func (c *replicas) status(id int) status {
	c.t.Helper()
	return c.statusWith(today, id)
}

func (c *replicas) statusWith(r *release, id int) (s status) {
	c.t.Helper()
	text := r.prime(c.t, "status", "--dir", c.folder(id), "--json")
	if err := json.Unmarshal([]byte(text), &s); err != nil {
		c.t.Fatalf("%v in %s", err, text)
	}
	return s
}

// reach waits until a replica has delivered an ordinal.
func (c *replicas) reach(id int, ordinal uint64) {
	c.t.Helper()
	today.prime(c.t, "watch", "--dir", c.folder(id), "--from", fmt.Sprint(ordinal), "--count", "1")
}

// logBegins is the file that a replica's log begins with.
func (c *replicas) logBegins(id int) string {
	c.t.Helper()
	files, err := filepath.Glob(filepath.Join(c.folder(id), "journal", "*.log"))
	if err != nil || len(files) == 0 {
		c.t.Fatalf("r%d has no log: %v", id, err)
	}
	return files[0]
}
