package e2e

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/primebft/prime/cmd/prime-etcd/internal/testcluster"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sys/ports"
)

func newSite(t *testing.T) *site {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	s := &site{t: t, dir: t.TempDir(), prime: buildPrime(t), port: must(ports.Reserve(10))}
	s.tls = certify(t, s.path("tls.crt"), s.path("tls.key"))
	return s
}

// wantRevisions checks a store that had revision 3 in its backup, while a watcher has seen revision 4. It then stops
// the cluster.
func (s *site) wantRevisions(dir string, kept bool) {
	s.t.Helper()
	front, client, ctx := s.serve(dir+"/front1", 0), s.client("", 0), testcluster.Within(s.t)
	put := must(client.Put(ctx, "app/0", "new", clientv3.WithPrevKV()))
	_, err := client.Get(ctx, "app/0", clientv3.WithRev(2))
	if string(put.PrevKv.GetValue()) != "second" || (put.Header.Revision == 4) != kept || (err == nil) != kept {
		s.t.Fatalf("%s: the next write is %v, and a read of the history gets %v", dir, put, err)
	}
	if !kept {
		if r := <-client.Watch(ctx, "app/0", clientv3.WithRev(5)); !errors.Is(r.Err(), rpctypes.ErrCompacted) {
			s.t.Errorf("%s: a watcher that resumes gets %+v", dir, r)
		}
	}
	check(s.t, client.Close())
	s.destroy(append(s.replicas[:], front)...)
}

// startVersion starts the replicas of a new cluster with a store version, in the directory old.
func (s *site) startVersion(version int) {
	s.run("prime-etcd init --dir old --base-port %d", s.port)
	for _, file := range append(must(filepath.Glob(s.path("old/*/cluster.toml"))), s.path("old/cluster.toml")) {
		c := must(config.LoadCluster(file))
		c.ApplicationVersion = version
		check(s.t, os.WriteFile(file, c.Encode(), 0o644))
	}
	s.startReplicas("old/")
}

// backUpVersion runs a cluster of a store version, and saves revision 3 as a backup and as a snapshot.
func (s *site) backUpVersion(version int) {
	s.startVersion(version)
	front, client, ctx := s.serve("old/front1", 0), s.client("", 0), testcluster.Within(s.t)
	must(client.Put(ctx, "app/0", "first"))
	must(client.Put(ctx, "app/0", "second"))
	s.run("prime backup --dir old --key old/front1/front.key old.backup")
	snapshot := must(client.Snapshot(ctx))
	file := must(os.Create(s.path("old.db")))
	must(file.ReadFrom(snapshot))
	check(s.t, errors.Join(file.Close(), snapshot.Close(), client.Close()))
	s.destroy(append(s.replicas[:], front)...)
}

func TestRestoreRaisesRevisionUnlessKept(t *testing.T) {
	for _, version := range []int{0, 2} {
		t.Run(fmt.Sprint("version ", version), func(t *testing.T) {
			s := newSite(t)
			s.backUpVersion(version)
			for _, dir := range []string{"raised", "changed", "kept"} {
				s.run("prime-etcd init --dir %s --base-port %d", dir, s.port)
				s.run("prime restore --dir %s --operator-key %[1]s/operator.key --trust old --yes --keep-revisions=%t "+
					"old.backup", dir, dir == "kept")
				s.startReplicas(dir + "/")
				if dir != "raised" { // before the first frontend
					s.run("prime change --dir %s --operator-key %[1]s/operator.key --yes limits.sessions=5001", dir)
				}
				want := map[int]int{0: 1, 2: 3}[version]
				if dir == "kept" {
					want = version
				}
				if got := must(config.LoadCluster(s.path(dir + "/cluster.toml"))).ApplicationVersion; got != want {
					t.Errorf("%s: store version %d, want %d", dir, got, want)
				}
				s.wantRevisions(dir, dir == "kept")
			}
		})
	}
}

// bump-revision --skip fails if it comes too late to keep the history.
func TestSkipAfterTheRaiseFails(t *testing.T) {
	s := newSite(t)
	s.backUpVersion(2)
	s.run("prime-etcd init --dir c --base-port %d", s.port)
	s.run("prime restore --dir c --operator-key c/operator.key --trust old --yes old.backup")
	s.startReplicas("c/")
	s.run("prime-etcd bump-revision --skip --dir c/front1")
	s.run("prime-etcd bump-revision --dir c/front1")
	refused(t, 1, "has been raised before", "bump-revision", "--skip", "--dir", s.path("c/front1"))
}

// --keep-revisions applies to its restore, and not to a later forced reconfiguration.
func TestKeptRestoreThenQuorumLoss(t *testing.T) {
	s := newSite(t)
	s.backUpVersion(2)
	s.run("prime-etcd init --dir c --base-port %d", s.port)
	s.run("prime restore --dir c --operator-key c/operator.key --trust old --yes --keep-revisions old.backup")
	s.startReplicas("c/")
	s.serve("c/front1", 0)
	s.loseQuorum("c", 3)
}

// Store version 0 cannot raise the revision, so its forced reconfiguration must name a version.
func TestQuorumLossAtVersion0(t *testing.T) {
	s := newSite(t)
	s.startVersion(0)
	s.serve("old/front1", 0)
	client, ctx := s.client("", 0), testcluster.Within(t)
	seen := must(client.Put(ctx, "app/0", "first")).Header.Revision
	watch := client.Watch(ctx, "app/0", clientv3.WithRev(seen))
	<-watch
	s.destroy(s.replicas[2:]...)
	const plan = "change --survivors --dry-run --absent r3,r4"
	out, err := testcluster.Output(s.prime(append(strings.Fields(plan), "--dir", s.path("old"))...))
	if !strings.Contains(fmt.Sprint(out, err), "add application_version=1") || err == nil {
		t.Errorf("without a version: %v\n%s", err, out)
	}
	s.run("prime %s --dir old application_version=0", plan)
	s.forceChange("old", "application_version=1")
	if r := <-watch; !errors.Is(r.Err(), rpctypes.ErrCompacted) {
		t.Errorf("after a forced reconfiguration, an open watch gets %+v", r)
	}
}

func TestImportRaisesRevisionUnlessKept(t *testing.T) {
	s := newSite(t)
	s.backUpVersion(2)
	snapshot := must(os.ReadFile(s.path("old.db")))
	check(t, os.WriteFile(s.path("member.db"), snapshot[:len(snapshot)-32], 0o600)) // without the checksum
	for dir, arguments := range map[string]string{
		"member": "member.db", "snapshot": "old.db", "kept": "old.db --keep-revisions",
	} {
		s.run("prime-etcd init --dir %s --base-port %d", dir, s.port)
		s.startReplicas(dir + "/")
		s.run("prime-etcd import --dir %s/front1 %s", dir, arguments)
		s.wantRevisions(dir, dir == "kept")
	}
}
