package e2e

import (
	"archive/zip"
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/primebft/prime/cmd/prime-etcd/internal/testcluster"
	"github.com/primebft/prime/config"
)

const release3Commit = "5dac647c8bfbb275dd752bf8d4d88cd2c2ab2fce"

// release3Source unpacks release 3 from the repository's history, and returns the directory of its prime-etcd.
func release3Source(t *testing.T) string {
	dir := t.TempDir()
	archive := filepath.Join(dir, "source.zip")
	git := exec.Command("git", "archive", "--format=zip", "--output="+archive, release3Commit)
	git.Dir = filepath.Join("..", "..", "..", "..")
	if _, err := testcluster.Output(git); err != nil {
		t.Fatalf("cannot read release 3; get the whole history with git fetch --unshallow: %v", err)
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

// buildRelease3 builds prime-etcd in a result of release3Source.
func buildRelease3(t *testing.T, source string) string {
	goIn(t, source, "build", "-trimpath", "-buildvcs=false", "-o", "prime-etcd", ".")
	return filepath.Join(source, "prime-etcd")
}

// replayInRelease3 checks the recorded digests of store version 0 against the code of release 3.
func replayInRelease3(t *testing.T, source string) {
	const store = "internal/store"
	check(t, os.Mkdir(filepath.Join(source, store, "testdata"), 0o755))
	for _, name := range []string{"replay_test.go", "testdata/version0.history.gz", "testdata/version0.digests"} {
		content := must(os.ReadFile(filepath.Join("..", "..", store, name)))
		check(t, os.WriteFile(filepath.Join(source, store, name), content, 0o644))
	}
	out := goIn(t, source, "test", "-trimpath", "-vet=off", "-v", "-run", "TestRecordedHistories", "./"+store)
	if !strings.Contains(out, "--- PASS: TestRecordedHistories") {
		t.Fatal(out)
	}
}

// TestUpgradeFromRelease3: six clients and three watches run while the replicas and then the frontends of release 3 are
// upgraded one at a time, and while the store switches to its newest version. The history is linearizable, also across
// compactions, checkpoints and later restarts. A frontend that was not upgraded stops at the switch.
func TestUpgradeFromRelease3(t *testing.T) {
	if os.Getenv("PRIME_ETCD_UPGRADE") == "" {
		t.Skip("only in make etcd-upgrade, which sets PRIME_ETCD_UPGRADE")
	}
	source, prime, installed := release3Source(t), buildPrime(t), filepath.Join(t.TempDir(), "prime-etcd")
	replayInRelease3(t, source)
	check(t, os.Symlink(buildRelease3(t, source), installed))
	c := testcluster.Start(t, testcluster.Options{Fronts: 3, Program: installed,
		Limits: func(l *config.Limits) { l.CheckpointOrdinals = 100 }})
	upgraded, forgotten := c.Fronts[:2], c.Fronts[2]
	var clients []*clientv3.Client
	watchers := []*watcher{watchAll(t, testcluster.Client(t, upgraded[0].URL, upgraded[1].URL))}
	for _, f := range upgraded {
		client := testcluster.Client(t, f.URL)
		clients, watchers = append(clients, client, client, client), append(watchers, watchAll(t, client))
	}
	h := &history{t: t, begun: time.Now(), told: map[int64]string{}, failed: map[string]int{}}
	step := func(name string, do func(context.Context) error) {
		h.round(clients, name, do)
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

	check(t, errors.Join(os.Remove(installed), os.Symlink(testcluster.PrimeEtcd.Path(t), installed)))
	for _, p := range []testcluster.Process{c.Replica(1), c.Replica(2), c.Replica(3), c.Replica(4), upgraded[0].Process,
		upgraded[1].Process} {
		step("the upgrade of "+p.Name(), restart(p))
	}
	refused(t, 1, "application_version=1", "limits", "--dir", upgraded[0].Dir, "--max-txn-ops", "500")
	step("the switch", func(context.Context) error {
		_, err := testcluster.Output(prime("change", "--dir", c.Dir, "--operator-key", filepath.Join(c.Dir, "operator.key"),
			"--yes", "application_version=1"))
		return err
	})
	step("a restart of r1", restart(c.Replica(1)))
	step("a restart of front1", restart(upgraded[0].Process))

	testcluster.PrimeEtcd.Must(t, "limits", "--dir", upgraded[0].Dir, "--max-txn-ops", "500")
	select {
	case <-forgotten.Ended():
	case <-testcluster.Within(t).Done():
	}
	if want := "knows versions up to 0, and not version 1"; !strings.Contains(forgotten.LastWords(), want) {
		t.Errorf("the frontend of release 3 did not stop with %q", want)
	}
	for _, p := range c.Processes() {
		if p != forgotten.Process && !p.Running() {
			t.Errorf("%s has stopped", p.Name())
		}
	}
	t.Logf("linearizable: %d operations in %d rounds; failed: %v", h.answered, h.rounds, h.failed)
}
