package main

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/server/monitor"
)

// openReplica starts the replica of a folder in this process until the test ends.
func openReplica(t *testing.T, dir string, options ...prime.Option) *prime.Replica {
	t.Helper()
	cfg, err := prime.LoadConfig(dir)
	if err != nil {
		t.Fatal(err)
	}
	return testcluster.Open(t, cfg, func(cfg prime.Config) (*prime.Replica, error) {
		return prime.Open(cfg, app.Func(func(r app.Record) []byte { return r.Payload }), options...)
	})
}

// TestOverviewOfOldFolders: nobody is told to start a folder while the replica runs elsewhere with a newer key.
func TestOverviewOfOldFolders(t *testing.T) {
	t.Parallel()
	base, runs, old := strconv.Itoa(freePorts(t, 8)), filepath.Join(t.TempDir(), "runs"), filepath.Join(t.TempDir(), "old")
	for _, dir := range []string{runs, old} {
		must(t, "init", "--dir", dir, "--base-port", base)
	}
	openReplica(t, filepath.Join(runs, "r1"))
	r := command("status", "--dir", old)
	if !strings.Contains(r.out, "r1: a replica with another key is running at its address; get the current") ||
		strings.Contains(r.out, "r1: start it") || !strings.Contains(r.out, "r2: start it with") {
		t.Error(r.out)
	}
}

// TestOverview: the status of a cluster's folder has all replicas: one that runs, one that was stopped, one that cannot
// start, and one whose folder is elsewhere.
func TestOverview(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "demo")
	must(t, "init", "--dir", dir, "--name", "plant", "--base-port", strconv.Itoa(freePorts(t, 8)))
	openReplica(t, filepath.Join(dir, "r1"))
	if err := openReplica(t, filepath.Join(dir, "r2")).CloseNow(); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "r3", "node.toml"), []byte("id = x\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.RemoveAll(filepath.Join(dir, "r4")); err != nil {
		t.Fatal(err)
	}
	r := command("status", "--dir", dir)
	if r.code != exitFailed || !strings.Contains(r.err, "r2 is stopped, r3 is stopped, r4 is away") {
		t.Errorf("exit %d, and it says %q: some replicas do not answer", r.code, r.err)
	}
	for _, want := range []string{`^cluster plant, epoch 1: 1 of 4 replicas respond, 3 are needed; too few .*\n`,
		`\nr1 +[a-z]+ +\d+\.\d+\S* +1 +1 +r1 +0 +0 +[12] of 4 +0\n`, `\nr2 +stopped\n`, `\nr3 +stopped\n`, `\nr4 +away\n`,
		`\nr2: the replica was shut down on request at `, `\nr2: start it with the program that embeds the replica\n`,
		`\nr3: start it with prime run --dir \S+r3\n`,
		`\nr3: \S+node.toml.*id`, `\nr4: .*refused`,
	} {
		if !regexp.MustCompile(want).MatchString(r.out) {
			t.Errorf("%s is not in\n%s", want, r.out)
		}
	}
	r = command("status", "--dir", dir, "--json")
	o := decode[overview](t, r.out)
	if r.code != exitFailed || o.Cluster != "plant" || o.Answering != 1 || o.Quorum != 3 || len(o.Replicas) != 4 {
		t.Fatalf("exit %d: %s", r.code, r.out)
	}
	var whole prime.Status
	if err := json.Unmarshal(o.Replicas[0].Status, &whole); err != nil || whole.Replica != 1 || whole.Cluster != "plant" {
		t.Errorf("r1 says %+v, %v", whole, err)
	}
	for i, want := range []string{"", stateStopped, stateStopped, stateAway} {
		if s := &o.Replicas[i]; s.Replica != i+1 || s.Answers != (want == "") || want != "" && s.State != want {
			t.Errorf("r%d: %+v", i+1, s)
		}
	}
	if one := command("status", "--dir", filepath.Join(dir, "r1")); one.code != exitFailed || !strings.HasPrefix(one.out,
		"replica") {
		t.Errorf("of one replica: exit %d\n%s", one.code, one.out)
	}
}

// TestOverviewFromElsewhere: a replica whose folder is not in that of the cluster is asked at its address.
func TestOverviewFromElsewhere(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "demo")
	mustWithoutTolerance(t, "init", "--dir", dir, "--f", "0", "--base-port", strconv.Itoa(freePorts(t, 2)))
	away := filepath.Join(filepath.Dir(dir), "r1")
	if err := os.Rename(filepath.Join(dir, "r1"), away); err != nil {
		t.Fatal(err)
	}
	r := openReplica(t, away)
	if err := r.Ready(t.Context()); err != nil {
		t.Fatal(err)
	}
	out := must(t, "status", "--dir", dir, "--wait") // where only cluster.toml is
	if !regexp.MustCompile(`\nr1 +running +\d+\.\d+\S* +1 +r1 +\d+ +0 +1 of 1\n`).MatchString(out) {
		t.Errorf("asked over the network:\n%s", out)
	}
}

// TestTopInAPipe: each line names its replica, so that other programs can choose.
func TestTopInAPipe(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "demo")
	mustWithoutTolerance(t, "init", "--dir", dir, "--f", "0", "--base-port", strconv.Itoa(freePorts(t, 2)))
	openReplica(t, filepath.Join(dir, "r1"))
	ctx, stop := context.WithCancel(t.Context())
	out := &untilLines{want: 4, enough: stop}
	if code := runContext(ctx, []string{"top", "--dir", dir, "--every", "100ms"}, strings.NewReader(""), out,
		os.Stderr); code != exitDone {
		t.Errorf("exit %d", code)
	}
	line := `\d\d:\d\d:\d\d +r1 +[a-z]+ +\d+\.\d+\S* +1 +.*\n`
	if !regexp.MustCompile(`^time +replica +state .*\n` + line + line + line).MatchString(out.text.String()) {
		t.Errorf("it printed\n%s", &out.text)
	}
	if r := command("top", "--dir", dir, "--every", "1ms"); r.code != exitUsage || !strings.Contains(r.err, "--every") {
		t.Errorf("too often: exit %d, %s", r.code, r.err)
	}
}

// untilLines takes text until it has so many lines.
type untilLines struct {
	text   strings.Builder
	want   int
	enough func()
}

// Write implements io.Writer.
func (u *untilLines) Write(b []byte) (int, error) {
	u.text.Write(b)
	if strings.Count(u.text.String(), "\n") >= u.want {
		u.enough()
	}
	return len(b), nil
}

// TestOverviewStaysAligned checks that a replica that does not respond does not shift the columns of later rows.
func TestOverviewStaysAligned(t *testing.T) {
	t.Parallel()
	o := overview{Replicas: make([]standing, 3)}
	for i := range o.Replicas {
		s := &o.Replicas[i]
		s.Replica, s.Answers, s.Version, s.Ordinal = i+1, i != 1, "1.4.0", 777
	}
	rows := o.table()[2:]
	if want := strings.Index(rows[0], "ordinal"); strings.Index(rows[3], "777") != want {
		t.Errorf("the last row is not aligned:\n%s", strings.Join(rows, "\n"))
	}
}

func TestOverviewCountsAvailableReplicas(t *testing.T) {
	t.Parallel()
	for condition, want := range map[monitor.Condition]int{"": 1, "ok": 1, "busy": 1, "unhealthy": 0, "stalled": 0} {
		o := overview{Quorum: 3}
		for i := range 4 {
			o.Replicas = append(o.Replicas, standing{Replica: i + 1, Answers: true, State: "running", Connected: 4})
		}
		o.Replicas[0].Health = condition
		if row := o.table()[3]; o.mayFail() != want || strings.Contains(row, "running") != (want == 1) {
			t.Errorf("%q: %d may fail, want %d; %s", condition, o.mayFail(), want, row)
		}
	}
}
