package e2e

import (
	"archive/zip"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/primebft/prime/cmd/prime-etcd/internal/store"
	"github.com/primebft/prime/cmd/prime-etcd/internal/testcluster"
	"github.com/primebft/prime/internal/lab/proctest"
)

// release is the commit of an earlier release of prime-etcd.
type release string

const (
	release3 release = "5dac647c8bfbb275dd752bf8d4d88cd2c2ab2fce" // the baseline of TestCompactionCost
	latest   release = "8da2d64196dc201eb3821160317ce8b97c5db053"
)

// source unpacks the release from the repository's history, and returns the directory of its prime-etcd.
func (r release) source(t *testing.T) string {
	dir := t.TempDir()
	archive := filepath.Join(dir, "source.zip")
	git := exec.Command("git", "archive", "--format=zip", "--output="+archive, string(r))
	git.Dir = filepath.Join("..", "..", "..", "..")
	if _, err := testcluster.Output(git); err != nil {
		t.Fatalf("cannot read the release; get the whole history with git fetch --unshallow: %v", err)
	}
	files := must(zip.OpenReader(archive))
	defer files.Close()
	check(t, os.CopyFS(filepath.Join(dir, "source"), files))
	return filepath.Join(dir, "source", "cmd", "prime-etcd")
}

func goIn(t *testing.T, dir string, args ...string) string {
	cmd := exec.Command("go", args...)
	cmd.Dir, cmd.Env = dir, append(cmd.Environ(), "CGO_ENABLED=0")
	out, err := testcluster.Output(cmd)
	if err != nil {
		t.Fatal(out, err)
	}
	return out
}

// buildRelease builds prime-etcd in a result of release.source.
func buildRelease(t *testing.T, source string) string {
	return proctest.Build(t, proctest.Program{Package: ".", Dir: source, Flags: []string{"-trimpath"}})
}

// replayIn checks today's recorded digests of all store versions against the code of a release.
func replayIn(t *testing.T, source string) {
	const store = "internal/store"
	names := []string{"replay_test.go"}
	for _, file := range must(filepath.Glob(filepath.Join("..", "..", store, "testdata", "version*"))) {
		names = append(names, filepath.Join("testdata", filepath.Base(file)))
	}
	for _, name := range names {
		content := must(os.ReadFile(filepath.Join("..", "..", store, name)))
		check(t, os.WriteFile(filepath.Join(source, store, name), content, 0o644))
	}
	out := goIn(t, source, "test", "-trimpath", "-vet=off", "-v", "-run", "TestRecordedHistories", "./"+store)
	if !strings.Contains(out, "--- PASS: TestRecordedHistories") {
		t.Fatal(out)
	}
}

// roundsDuring runs rounds until an event has ended, so that all of it happens under load.
func (h *history) roundsDuring(clients []*clientv3.Client, name string, event func(context.Context) error) {
	ctx, ended := testcluster.Within(h.t), make(chan error, 1)
	start := sync.OnceFunc(func() { go func() { ended <- event(ctx) }() })
	for len(ended) == 0 {
		h.round(clients, name, func(context.Context) error { start(); return nil })
	}
	if err := <-ended; err != nil {
		h.t.Fatalf("%s: %v", name, err)
	}
}

// TestUpgradeFromRelease runs six clients and three watches while the replicas and then two of three frontends of the
// latest release are upgraded one at a time, and during a reconfiguration. The last frontend and the store version
// follow. The cluster has the default settings. The history is linearizable, also across compactions, checkpoints and
// later restarts, and a token of the release stays valid.
func TestUpgradeFromRelease(t *testing.T) {
	if os.Getenv("PRIME_ETCD_UPGRADE") == "" {
		t.Skip("only in make etcd-upgrade, which sets PRIME_ETCD_UPGRADE")
	}
	source, prime, installed := latest.source(t), buildPrime(t), filepath.Join(t.TempDir(), "prime-etcd")
	replayIn(t, source)
	check(t, os.Symlink(buildRelease(t, source), installed))
	c := testcluster.Start(t, testcluster.Options{Fronts: 3, Program: installed,
		ServeFlags: []string{"--bcrypt-cost", "4", "--auth-token-ttl", "86400"}})
	upgraded, forgotten := c.Fronts[:2], c.Fronts[2]
	var clients []*clientv3.Client
	token := enableRoot(testcluster.Within(t), testcluster.Client(t, forgotten.URL))
	watchers := []*watcher{watchAll(t, testcluster.ClientWith(t, clientv3.Config{Endpoints: c.Endpoints()[:2],
		Token: token}))}
	for _, f := range upgraded {
		client := rootClient(t, f.URL)
		clients, watchers = append(clients, client, client, client), append(watchers, watchAll(t, client))
	}
	h := &history{t: t, begun: time.Now(), told: map[int64]string{}, failed: map[string]int{}}
	step := func(name string, do func(context.Context) error) {
		h.roundsDuring(clients, name, do)
		// Only what every watch has seen is compacted.
		ctx := testcluster.Within(t)
		last := h.insist(ctx, clients[0], request{kind: put, value: name})
		check(t, judgeWatches(ctx, watchers, last.revision, h.told))
		h.round(clients, "a compaction after "+name, func(ctx context.Context) error {
			_, err := clients[0].Compact(ctx, last.revision)
			return err
		})
	}
	restart := func(p testcluster.Process) func(context.Context) error {
		return func(ctx context.Context) error { p.Stop(); return p.Again(ctx) }
	}

	run := func(args ...string) func(context.Context) error {
		return func(context.Context) error {
			_, err := testcluster.Output(prime(append(args, "--dir", c.Dir)...))
			return err
		}
	}
	change := func(setting string) func(context.Context) error {
		return run("change", "--operator-key", filepath.Join(c.Dir, "operator.key"), "--yes", setting)
	}

	check(t, errors.Join(os.Remove(installed), os.Symlink(testcluster.PrimeEtcd.Path(t), installed)))
	for i, r := range c.Replicas {
		step("the upgrade of "+r.Name(), restart(r))
		step("the wait for "+r.Name(), run("status", "--wait", "--timeout", testcluster.Patience.String()))
		if i == 1 { // a quorum needs equal snapshots from both releases
			step("a backup", run("backup", "--key", filepath.Join(forgotten.Dir, "front.key"), t.TempDir()+"/backup"))
		}
	}
	for _, f := range upgraded {
		step("the upgrade of "+f.Name(), restart(f.Process))
	}
	clients = append(clients, rootClient(t, forgotten.URL))
	step("a reconfiguration", change("limits.sessions=12345"))
	step("a restart of r1", restart(c.Replica(1)))
	step("a restart of front1", restart(upgraded[0].Process))
	step("the upgrade of front3", restart(forgotten.Process))
	step("the newest store version", change(fmt.Sprint("application_version=", store.NewestVersion)))

	testcluster.PrimeEtcd.Must(t, "limits", "--dir", upgraded[0].Dir, "--max-txn-ops", "500")
	t.Logf("linearizable: %d operations in %d rounds; failed: %v", h.answered, h.rounds, h.failed)
}
