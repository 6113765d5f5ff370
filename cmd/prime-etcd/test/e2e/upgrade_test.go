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
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/primebft/prime/cmd/prime-etcd/internal/testcluster"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/proctest"
)

// release is an earlier release of prime-etcd.
type release struct {
	commit  string
	version int    // its newest store version
	refusal string // of store version 2; empty if the release supports it
}

var (
	release3 = release{"5dac647c8bfbb275dd752bf8d4d88cd2c2ab2fce", 0, "knows versions up to 0, and not version 2"}
	release4 = release{"33281785ef8903ff16f519a9727dd6ec2f376970", 1, "supports versions up to 1, not version 2"}
	release5 = release{"c437ab510f83e8c4d1d5f69c5eb0ab74777a60a9", 2, ""}
	release6 = release{"c24f30fe2013fffcb0c28a98b68fd62704e2c390", 2, ""}
	release7 = release{"adb1f0ece0225a986feb9d12f3fbb4e27026091a", 2, ""}
)

// source unpacks the release from the repository's history, and returns the directory of its prime-etcd.
func (r release) source(t *testing.T) string {
	dir := t.TempDir()
	archive := filepath.Join(dir, "source.zip")
	git := exec.Command("git", "archive", "--format=zip", "--output="+archive, r.commit)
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

// replay checks the recorded digests of the release's store version against its code.
func (r release) replay(t *testing.T, source string) {
	const store = "internal/store"
	check(t, os.MkdirAll(filepath.Join(source, store, "testdata"), 0o755))
	recorded := fmt.Sprint("testdata/version", r.version)
	for _, name := range []string{"replay_test.go", recorded + ".history.gz", recorded + ".digests"} {
		content := must(os.ReadFile(filepath.Join("..", "..", store, name)))
		check(t, os.WriteFile(filepath.Join(source, store, name), content, 0o644))
	}
	out := goIn(t, source, "test", "-trimpath", "-vet=off", "-v", "-run", "TestRecordedHistories", "./"+store)
	if !strings.Contains(out, "--- PASS: TestRecordedHistories") {
		t.Fatal(out)
	}
}

func TestUpgradeFromRelease3(t *testing.T) { upgradeFrom(t, release3) }
func TestUpgradeFromRelease4(t *testing.T) { upgradeFrom(t, release4) }
func TestUpgradeFromRelease5(t *testing.T) { upgradeFrom(t, release5) }
func TestUpgradeFromRelease6(t *testing.T) { upgradeFrom(t, release6) }
func TestUpgradeFromRelease7(t *testing.T) { upgradeFrom(t, release7) }

// upgradeFrom runs six clients and three watches while the replicas and then the frontends of a release are upgraded
// one at a time, and while the protocol and the store switch to their newest versions. The history is linearizable,
// also across compactions, checkpoints and later restarts, and a token of the release stays valid.
func upgradeFrom(t *testing.T, old release) {
	if os.Getenv("PRIME_ETCD_UPGRADE") == "" {
		t.Skip("only in make etcd-upgrade, which sets PRIME_ETCD_UPGRADE")
	}
	source, prime, installed := old.source(t), buildPrime(t), filepath.Join(t.TempDir(), "prime-etcd")
	old.replay(t, source)
	check(t, os.Symlink(buildRelease(t, source), installed))
	c := testcluster.Start(t, testcluster.Options{Fronts: 3, Program: installed,
		ServeFlags: []string{"--bcrypt-cost", "4", "--auth-token-ttl", "86400"},
		Limits:     func(l *config.Limits) { l.CheckpointOrdinals = 100 }})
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
	if old.version == 0 {
		refused(t, 1, "application_version=1", "limits", "--dir", upgraded[0].Dir, "--max-txn-ops", "500")
	}
	change := func(setting string) {
		step(setting, func(context.Context) error {
			_, err := testcluster.Output(prime("change", "--dir", c.Dir, "--operator-key",
				filepath.Join(c.Dir, "operator.key"), "--yes", setting))
			return err
		})
	}
	if old.refusal == "" { // both versions are already the newest, so the old frontend keeps serving
		clients = append(clients, rootClient(t, forgotten.URL))
		change("limits.sessions=12345")
	} else {
		change("application_version=2")
		old.checkForgotten(t, c, forgotten) // first, because a released frontend cannot read a change to rules 7
		change("rules=7")
	}
	step("a restart of r1", restart(c.Replica(1)))
	step("a restart of front1", restart(upgraded[0].Process))

	testcluster.PrimeEtcd.Must(t, "limits", "--dir", upgraded[0].Dir, "--max-txn-ops", "500")
	t.Logf("linearizable: %d operations in %d rounds; failed: %v", h.answered, h.rounds, h.failed)
}

// checkForgotten checks that only the frontend that was not upgraded has stopped. It stays in the member list if its
// release announces frontends.
func (r release) checkForgotten(t *testing.T, c *testcluster.Cluster, forgotten *testcluster.Front) {
	select {
	case <-forgotten.Ended():
	case <-testcluster.Within(t).Done():
	}
	if !strings.Contains(forgotten.LastWords(), r.refusal) {
		t.Errorf("the old frontend did not stop with %q", r.refusal)
	}
	for _, p := range c.Processes() {
		if p != forgotten.Process && !p.Running() {
			t.Errorf("%s has stopped", p.Name())
		}
	}
	if urls := listedURLs(testcluster.Within(t), rootClient(t, c.Fronts[0].URL)); len(urls) != 2+min(r.version, 1) {
		t.Errorf("the member list has %v", urls)
	}
}
