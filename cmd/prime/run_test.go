package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/sys/lastrun"
	"github.com/primebft/prime/internal/sys/ports"
)

// newStoppedReplica returns the directory of r1 in a cluster that has never run.
func newStoppedReplica(t *testing.T) string {
	t.Helper()
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	base, err := ports.Reserve(8)
	if err != nil {
		t.Fatal(err)
	}
	dir := filepath.Join(t.TempDir(), "c")
	must(t, "init", "--dir", dir, "--base-port", strconv.Itoa(base))
	return filepath.Join(dir, "r1")
}

// embedOnce opens and closes a replica as an embedding program does.
func embedOnce(t *testing.T, dir string) {
	t.Helper()
	cfg, err := prime.LoadConfig(dir)
	if err != nil {
		t.Fatal(err)
	}
	r, err := prime.Open(cfg, app.NewMap(func(map[string]string, app.Record) []byte { return nil }, nil))
	if err == nil {
		err = r.CloseNow()
	}
	if err != nil {
		t.Fatal(err)
	}
}

// runOnce is prime run with an app.kind. It stops as soon as the replica is open.
func runOnce(t *testing.T, dir, kind string) result {
	t.Helper()
	file := filepath.Join(dir, config.NodeFile)
	text, err := os.ReadFile(file)
	if err == nil {
		text = regexp.MustCompile(`(?m)^(# *)?kind = .*`).ReplaceAll(text, []byte(`kind = "`+kind+`"`))
		err = os.WriteFile(file, text, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	var out locked
	code := runContext(ctx, []string{"run", "--dir", dir, "--admin", "off"}, strings.NewReader(""), &out, &out)
	return result{code: code, err: out.String()}
}

// TestRunKeepsEmbeddedState checks that prime run refuses only built-in applications, until the operator overrides it.
//
//make:test-slow
func TestRunKeepsEmbeddedState(t *testing.T) {
	t.Parallel()
	dir := newStoppedReplica(t)
	marker := filepath.Join(dir, "application.embedded")
	embedOnce(t, dir)
	for _, kind := range []string{"echo", "digest", "store"} {
		wantResult(t, runOnce(t, dir, kind), exitUsage, "start the program", "remove "+marker)
	}
	if last, err := lastrun.Read(dir); err != nil || last.Error != "" {
		t.Errorf("the refusal replaced the record of the program's run: %+v, %v", last, err)
	}

	// After the override, no built-in application creates the marker again.
	if err := os.Remove(marker); err != nil {
		t.Fatal(err)
	}
	for _, kind := range []string{"echo", "digest", "store", "echo"} {
		wantResult(t, runOnce(t, dir, kind), exitDone)
	}

	// An application may move from the program to the socket.
	embedOnce(t, dir)
	wantResult(t, runOnce(t, dir, "echo"), exitUsage, "start the program")
	wantResult(t, runOnce(t, dir, "socket"), exitDone)
	wantResult(t, command("status", "--dir", dir), exitFailed, "start it with prime run")
}

// TestRunKeepsSocketState checks that a built-in application does not replace the state of one at the socket.
//
//make:test-slow
func TestRunKeepsSocketState(t *testing.T) {
	t.Parallel()
	dir := newStoppedReplica(t)
	marker := filepath.Join(dir, "application.process")
	wantResult(t, runOnce(t, dir, "socket"), exitDone)
	for _, kind := range []string{"echo", "digest", "store"} {
		wantResult(t, runOnce(t, dir, kind), exitUsage, `set it to "socket"`, "remove "+marker)
	}

	// After the application has moved into a program, only that program's marker remains.
	embedOnce(t, dir)
	if err := os.Remove(filepath.Join(dir, "application.embedded")); err != nil {
		t.Fatal(err)
	}
	wantResult(t, runOnce(t, dir, "echo"), exitDone)
}

// TestAdviceForEmbeddedReplica checks that no command advises prime run for the replica of an embedding program.
func TestAdviceForEmbeddedReplica(t *testing.T) {
	t.Parallel()
	dir := newStoppedReplica(t)
	embedOnce(t, dir)
	for _, args := range [][]string{
		{"status", "--dir", dir}, {"status", "--dir", filepath.Dir(dir)}, {"submit", "--dir", dir, "update"},
		{"watch", "--dir", dir}, {"recover", "--dir", dir, "--why", "test"},
	} {
		r := command(args...)
		text := r.out + r.err
		if !strings.Contains(text, "start it with the program that embeds") || strings.Contains(text, "run --dir "+dir) {
			t.Errorf("prime %s:\n%s", strings.Join(args, " "), text)
		}
	}
	wantResult(t, runOnce(t, dir, "echo"), exitUsage, "start the program") // prime recover keeps the marker
}

// TestFirstStartWithSettings: the command needs a running replica, and the marker of the settings does not count.
func TestFirstStartWithSettings(t *testing.T) {
	t.Parallel()
	settings, dir := newStoppedReplica(t), t.TempDir()
	wantResult(t, command("first-start", "--dir", dir), exitFailed, "start it with")

	ctx, cancel := context.WithCancel(t.Context())
	var log locked
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	running.Go(func() {
		runContext(ctx, []string{"run", "--dir", dir, "--settings", settings, "--admin", "off"}, nil, &log, &log)
	})
	wait.For(t, func() error {
		if text := command("status", "--dir", dir).out; !strings.Contains(text, "prime first-start") {
			return fmt.Errorf("the status names no remedy: %s", text)
		}
		return nil
	})
	operator := t.TempDir()
	if err := os.Symlink(filepath.Join(dir, config.ClusterFile), filepath.Join(operator, config.ClusterFile)); err != nil {
		t.Fatal(err)
	}
	wait.For(t, func() error {
		if text := command("status", "--dir", operator).out; !strings.Contains(text, "if a replica stays starting") {
			return fmt.Errorf("the cluster's status does not lead to the remedy: %s", text)
		}
		return nil
	})
	cfg := config.Config{Dir: dir}
	if cfg.New() {
		t.Error("the directory is new before the confirmation")
	}
	if text := must(t, "first-start", "--dir", dir); text != "r1 starts as a new replica\n" || !cfg.New() {
		t.Errorf("marked as new: %t; %s", cfg.New(), text)
	}
	wait.For(t, func() error {
		if !strings.Contains(log.String(), "prime first-start") {
			return fmt.Errorf("the log names no remedy: %s", log.String())
		}
		return nil
	})
}

// TestMissingDisk: the only replica of a cluster has no peer to ask, and its disk may not be mounted.
func TestMissingDisk(t *testing.T) {
	t.Parallel()
	cluster, dir := filepath.Join(t.TempDir(), "c"), t.TempDir()
	mustWithoutTolerance(t, "init", "--dir", cluster, "--f", "0")
	wantResult(t, command("run", "--dir", dir, "--settings", filepath.Join(cluster, "r1"), "--admin", "off"), exitFailed,
		"mount", filepath.Join(dir, config.NewFile))
}

// TestRunRefusesNewEmbeddedReplica: no command advises or starts prime run, also before the program's first start.
func TestRunRefusesNewEmbeddedReplica(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "c")
	if text := must(t, "init", "--dir", dir, "--app", "embedded"); strings.Contains(text, "prime run") ||
		!strings.Contains(text, "the program that embeds the replica") {
		t.Errorf("prime init:\n%s", text)
	}
	wantResult(t, command("run", "--dir", filepath.Join(dir, "r1"), "--admin", "off"), exitUsage,
		"start the replica with the program that embeds")
}

// TestJoinBindsTheApplication: a machine that omits --app prints another digest.
func TestJoinBindsTheApplication(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	var files, digests []string
	for _, id := range []string{"1", "2", "3", "4"} {
		must(t, "keygen", "--dir", filepath.Join(root, id), "--id", id)
		files = append(files, filepath.Join(root, id, "r"+id+".public.toml"))
	}
	for i, flags := range [][]string{nil, {"--app=echo"}, {"--app=socket"}, {"--app=socket"}} {
		args := slices.Concat([]string{"join", "--json", "--dir", filepath.Dir(files[i])}, flags, files)
		digests = append(digests, decode[struct{ Digest string }](t, must(t, args...)).Digest)
	}
	if digests[0] != digests[1] || digests[1] == digests[2] || digests[2] != digests[3] {
		t.Errorf("digests with the default, echo, socket and socket: %q", digests)
	}
}
