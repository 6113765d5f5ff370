package releases

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/primebft/prime/internal/lab/proctest"
	"github.com/primebft/prime/internal/lab/wait"
)

// replicas are those of one cluster.
type replicas struct {
	*proctest.Cluster // its commands run the current prime

	t        *testing.T
	program  []string                   // that the replicas run in, and its arguments but the folder
	more     map[int][]string           // arguments after that, by replica
	kind     string                     // of the application
	detach   map[int]context.CancelFunc // ends the application that startTally has attached
	operator string                     // public key that was installed, of whoever may change the cluster; "": none
	manager  string                     // directory with the addresses for commands; "": a replica's
	since    status                     // what is known of the stream before anything was watched: its state at an ordinal
	watchers []*proctest.Process        // each prints a part of the stream; the newest, what its end is
}

// newCluster has a release make a cluster. The results of its application are digests of the whole stream.
func newCluster(t *testing.T, by *release, flags ...string) *replicas {
	t.Helper()
	c := &replicas{Cluster: proctest.NewCluster(t, by.program(t, "prime")), t: t,
		program: []string{"prime", "run", "--dir"}}
	c.Init(flags...)
	c.Program = today.program(t, "prime")
	c.application("digest")
	return c
}

// openCluster returns the replicas in a stored cluster directory, with free addresses.
func openCluster(t *testing.T, dir string) *replicas {
	t.Helper()
	move(t, dir)
	return &replicas{Cluster: proctest.ClusterIn(t, today.program(t, "prime"), dir), t: t}
}

// application chooses the application.
func (c *replicas) application(kind string) {
	c.t.Helper()
	c.kind = kind
	c.Set("kind", strconv.Quote(kind))
}

// spawn runs a replica in a release's program, and does not wait for it.
func (c *replicas) spawn(r *release, id int) {
	c.t.Helper()
	args := slices.Concat(c.program, []string{c.DirOf(id)}, c.more[id])
	args[0] = r.program(c.t, args[0])
	c.Procs[id] = spawn(c.t, args...)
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
			c.watchers = append(c.watchers, c.Procs[id])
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
	c.watchers = append(c.watchers, spawn(c.t, r.program(c.t, "prime"), "watch", "--dir", c.DirOf(id), "--json",
		"--from", fmt.Sprint(max(1, c.statusWith(r, id).Oldest))))
}

// ready waits until a replica is ready. That has to be with what is in its folder, and not with the state of others.
func (c *replicas) ready(id int) {
	c.t.Helper()
	anew := func(line string) bool { return strings.Contains(line, "takes part in nothing") }
	lines := c.Procs[id].WaitLines("ready", func(lines []string) bool {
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
		for id, p := range c.Procs {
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

func (c *replicas) statusWith(r *release, id int) status {
	c.t.Helper()
	return proctest.Decode[status](c.t, r.prime(c.t, "status", "--dir", c.DirOf(id), "--json"))
}

// reach waits until a replica has delivered an ordinal.
func (c *replicas) reach(id int, ordinal uint64) {
	c.t.Helper()
	today.prime(c.t, "watch", "--dir", c.DirOf(id), "--from", fmt.Sprint(ordinal), "--count", "1")
}

// logBegins is the file that a replica's log begins with.
func (c *replicas) logBegins(id int) string {
	c.t.Helper()
	files, err := filepath.Glob(filepath.Join(c.DirOf(id), "journal", "*.log"))
	if err != nil || len(files) == 0 {
		c.t.Fatalf("r%d has no log: %v", id, err)
	}
	return files[0]
}
