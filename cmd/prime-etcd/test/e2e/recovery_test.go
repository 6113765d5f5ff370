package e2e

import (
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/primebft/prime/cmd/prime-etcd/internal/testcluster"
	"github.com/primebft/prime/internal/lab/procs"
	"github.com/primebft/prime/internal/sys/ports"
)

// site is the working directory of an operator who follows the manual. Each machine is a subdirectory.
type site struct {
	t        *testing.T
	dir      string
	prime    func(args ...string) *exec.Cmd
	port     int // the first of eight for the replicas, and of two for frontends after them
	tls      *tls.Config
	replicas [4]testcluster.Process
}

// run runs a command line of prime or prime-etcd, and returns its standard output.
func (s *site) run(format string, args ...any) string {
	s.t.Helper()
	words := strings.Fields(fmt.Sprintf(format, args...))
	cmd := s.prime(words[1:]...)
	if words[0] == "prime-etcd" {
		cmd = testcluster.PrimeEtcd.Command(s.t, words[1:]...)
	}
	cmd.Dir = s.dir
	out, err := testcluster.Output(cmd)
	check(s.t, err)
	return out
}

func (s *site) path(name string) string { return filepath.Join(s.dir, name) }

// concatenate copies public files, like cat FILE... > TO.
func (s *site) concatenate(to string, files ...string) {
	s.t.Helper()
	var text []byte
	for _, file := range files {
		text = append(text, must(os.ReadFile(s.path(file)))...)
	}
	check(s.t, errors.Join(os.MkdirAll(filepath.Dir(s.path(to)), 0o755), os.WriteFile(s.path(to), text, 0o644)))
}

func (s *site) start(command, dir string, flags ...string) testcluster.Process {
	line := append([]string{testcluster.PrimeEtcd.Path(s.t), command, "--dir", s.path(dir)}, flags...)
	p := testcluster.Process{Replica: must(procs.Launch(dir, 0, s.path(dir), line, nil, nil))}
	s.t.Cleanup(func() {
		if _ = p.Kill(); s.t.Failed() {
			s.t.Logf("%s:\n%s", dir, p.LastWords())
		}
	})
	return p
}

// startReplicas starts the replicas in the directories PREFIXr1 to PREFIXr4.
func (s *site) startReplicas(prefix string) {
	s.t.Helper()
	for i := range s.replicas {
		s.replicas[i] = s.start("replica", fmt.Sprint(prefix, "r", i+1), "--admin", "off")
	}
	for _, r := range s.replicas {
		check(s.t, r.Ready(testcluster.Within(s.t)))
	}
}

// destroy kills a replica and deletes its directory.
func (s *site) destroy(replicas ...testcluster.Process) {
	for _, r := range replicas {
		check(s.t, errors.Join(r.Kill(), os.RemoveAll(r.Folder)))
	}
}

// serve starts a frontend with TLS on the first or second port.
func (s *site) serve(dir string, slot int) testcluster.Process {
	s.t.Helper()
	p := s.start("serve", dir, "--listen", fmt.Sprint("127.0.0.1:", s.port+8+slot), "--cert-file", s.path("tls.crt"),
		"--key-file", s.path("tls.key"), "--bcrypt-cost", "4")
	check(s.t, p.Ready(testcluster.Within(s.t)))
	return p
}

func (s *site) client(user string, slot int) *clientv3.Client {
	cfg := clientv3.Config{Endpoints: []string{fmt.Sprint("https://127.0.0.1:", s.port+8+slot)}, TLS: s.tls.Clone()}
	if user != "" {
		cfg.Username, cfg.Password = user, "of-"+user
	}
	return testcluster.ClientWith(s.t, cfg)
}

// install creates a cluster for the frontends in frontends.txt without moving a private key.
func (s *site) install(operatorDir, flags string) {
	s.t.Helper()
	for id := 1; id <= 4; id++ {
		s.run("prime keygen --dir r%d --id %[1]d --base-port %d", id, s.port)
	}
	for id := 1; id <= 4; id++ {
		s.run("prime join --dir r%d --app etcd --cluster plant --preset local --operator operators.txt %s "+
			"r1/r1.public.toml r2/r2.public.toml r3/r3.public.toml r4/r4.public.toml", id, flags)
	}
	s.concatenate(operatorDir+"/cluster.toml", "r1/cluster.toml")
	s.concatenate(operatorDir+"/operators.toml", "r1/operators.toml")
}

// wantFrontends checks the names of the frontends that may write.
func (s *site) wantFrontends(dir string, want ...string) {
	s.t.Helper()
	var listed []struct{ Name, Access string }
	check(s.t, json.Unmarshal([]byte(s.run("prime-etcd frontends --json --dir %s", dir)), &listed))
	var names []string
	for _, f := range listed {
		if f.Access == "read-write" {
			names = append(names, f.Name)
		}
	}
	if !slices.Equal(names, want) {
		s.t.Fatalf("%s has the frontends %+v, want %q", dir, listed, want)
	}
}

// wantRestored checks the restored keys and users, and that a watcher that has seen a revision must list again. It
// then writes, and returns the revision of that write.
func (s *site) wantRestored(want map[string]string, seen int64) int64 {
	s.t.Helper()
	ctx, root := testcluster.Within(s.t), s.client("root", 0)
	got := map[string]string{}
	for _, kv := range must(root.Get(ctx, "", clientv3.WithPrefix())).Kvs {
		got[string(kv.Key)] = string(kv.Value)
	}
	if !maps.Equal(got, want) {
		s.t.Fatalf("restored %v, want %v", got, want)
	}
	if _, err := s.client("anna", 0).Put(ctx, "app/0", ""); !errors.Is(err, rpctypes.ErrPermissionDenied) {
		s.t.Errorf("a write by a user who may only read: %v", err)
	}
	written := must(root.Put(ctx, "app/0", "after the restore")).Header.Revision
	if written <= seen {
		s.t.Fatalf("revision %d is used again after %d", written, seen)
	}
	if r := <-root.Watch(ctx, "app/0", clientv3.WithRev(seen+1)); !errors.Is(r.Err(), rpctypes.ErrCompacted) {
		s.t.Fatalf("a watcher that resumes at %d gets %+v", seen+1, r)
	}
	return written
}

// forceChange destroys two replicas, and replaces them by force.
func (s *site) forceChange(dir string, settings ...string) {
	s.t.Helper()
	s.destroy(s.replicas[2:]...)
	s.run("prime keygen --dir r3 --id 3 --base-port %d", s.port)
	s.run("prime keygen --dir r4 --id 4 --base-port %d", s.port)
	out := s.run("prime change --dir %s --operator-key %[1]s/operator.key --yes --survivors "+
		"--replace-replica r3/r3.public.toml --replace-replica r4/r4.public.toml %s", dir, strings.Join(settings, " "))
	if !strings.Contains(out, "raises the revision") {
		s.t.Errorf("the forced reconfiguration does not mention the revision:\n%s", out)
	}
	for i, replica := range []string{"r3", "r4"} {
		s.run("prime join --dir %s --preset local --running %s/cluster.toml", replica, dir)
		s.replicas[2+i] = s.start("replica", replica, "--admin", "off")
	}
}

// loseQuorum replaces two replicas by force, and checks that an open watch is canceled. It returns the new revision.
func (s *site) loseQuorum(dir string, seen int64) int64 {
	s.t.Helper()
	ctx, root := testcluster.Within(s.t), s.client("root", 0)
	watch := root.Watch(ctx, "app/0", clientv3.WithRev(seen))
	if r := <-watch; len(r.Events) != 1 {
		s.t.Fatalf("the watch begins with %+v", r)
	}
	s.forceChange(dir)
	r := <-watch
	if !errors.Is(r.Err(), rpctypes.ErrCompacted) {
		s.t.Fatalf("after a forced reconfiguration, an open watch gets %+v", r)
	}
	return r.CompactRevision
}

// TestInstallToRestore follows docs/etcd/start.md and docs/etcd/operate.md, with TLS and
// authentication.
func TestInstallToRestore(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	s := &site{t: t, dir: t.TempDir(), prime: buildPrime(t), port: must(ports.Reserve(10))}
	s.tls = certify(t, s.path("tls.crt"), s.path("tls.key"))
	const change = "prime change --dir plant --operator-key operator.key --yes "
	check(t, os.WriteFile(s.path("operators.txt"), []byte(s.run("prime operators keygen operator.key")), 0o644))
	s.run("prime-etcd keygen --dir web1")
	s.run("prime-etcd keygen --dir other --name web2")
	s.concatenate("plant/frontends.txt", "web1/front.pub", "other/front.pub")
	s.install("plant", "--clients plant/frontends.txt")
	refused(t, 2, "has no cluster.toml; copy it", "serve", "--dir", s.path("web1"), "--listen", "127.0.0.1:0")
	s.concatenate("web1/cluster.toml", "plant/cluster.toml")
	s.concatenate("other/cluster.toml", "plant/cluster.toml")
	s.startReplicas("")
	web1, web2 := s.serve("web1", 0), s.serve("other", 1)
	ctx, want := testcluster.Within(t), map[string]string{}
	addUsers(ctx, s.client("", 0))
	root := s.client("root", 0)
	for i := range 20 {
		key := fmt.Sprint("app/", i)
		want[key] = fmt.Sprint(i)
		must(root.Put(ctx, key, want[key]))
	}

	s.destroy(s.replicas[1])
	s.run("prime keygen --dir r2 --id 2 --base-port %d", s.port)
	s.run(change + "--replace-replica r2/r2.public.toml")
	if out := s.run("prime join --dir r2 --preset local --running plant/cluster.toml"); !strings.Contains(out,
		"prime-etcd replica --dir r2") {
		t.Errorf("prime join names another program:\n%s", out)
	}
	s.replicas[1] = s.start("replica", "r2", "--admin", "off")
	check(t, s.replicas[1].Ready(ctx))
	s.run("prime backup --dir plant --key web1/front.key monday.backup")

	s.run(change + "--remove-frontend web2")
	s.wantFrontends("plant", "web1")
	select {
	case <-web2.Ended():
	case <-ctx.Done():
		t.Fatal("the revoked frontend is still running")
	}
	s.destroy(s.replicas[3]) // the next write needs the new r2
	seen := must(root.Put(ctx, "app/0", "lost")).Header.Revision

	check(t, root.Close())
	s.restoreTwice(web1, want, seen)
}

// restoreTwice destroys the cluster, and restores monday.backup into two new clusters in turn.
func (s *site) restoreTwice(web1 testcluster.Process, want map[string]string, seen int64) {
	t := s.t
	// The directory of web1 survives, with its copy of the later state.
	s.destroy(s.replicas[:3]...)
	check(t, web1.Kill())
	s.install("plant-2", "")
	steps := s.run("prime restore --dir plant-2 --operator-key operator.key --signed restore.json --trust plant " +
		"--yes monday.backup")
	if !strings.Contains(steps, "plant-2/cluster.toml") || !strings.Contains(steps, "hold a lock") {
		t.Errorf("the operator's steps lack the frontends' file or the locks:\n%s", steps)
	}
	for id := 1; id <= 4; id++ {
		out := s.run("prime restore --dir r%d --signed restore.json monday.backup", id)
		if strings.Contains(out, "other frontend") {
			t.Errorf("a replica offers its cluster.toml to the frontends:\n%s", out)
		}
	}
	s.wantFrontends("plant-2", "web1")
	s.concatenate("web1/cluster.toml", "plant-2/cluster.toml")
	s.startReplicas("")
	s.run("prime-etcd keygen --dir web3") // the restore is still detected after a change
	s.run("prime change --dir plant-2 --operator-key operator.key --yes --add-frontend web3/front.pub")
	web1 = s.serve("web1", 0)
	seen = s.wantRestored(want, seen)

	// The same backup again, with a new frontend.
	s.destroy(append(s.replicas[:], web1)...)
	s.run("prime-etcd init --dir plant-3 --base-port %d", s.port)
	s.run("prime restore --dir plant-3 --operator-key plant-3/operator.key --trust plant --yes monday.backup")
	s.wantFrontends("plant-3", "front1", "web1")
	s.startReplicas("plant-3/")
	front := s.serve("plant-3/front1", 0)
	seen = s.wantRestored(want, seen)

	seen = s.loseQuorum("plant-3", seen)

	front.Stop()
	var bumped struct{ Revision int64 }
	check(t, json.Unmarshal([]byte(s.run("prime-etcd bump-revision --json --dir plant-3/front1")), &bumped))
	if bumped.Revision <= seen+1 {
		t.Errorf("bump-revision gives revision %d after %d", bumped.Revision, seen)
	}
}

// TestForcedEpochThatNoFrontendSaw gives a stopped frontend the cluster.toml of a later epoch. It raises the revision
// only if one of the epochs in between was forced, and only once.
func TestForcedEpochThatNoFrontendSaw(t *testing.T) { missForcedEpoch(t, true) }

// TestForcedEpochThatAFrontendSkips is the same for a frontend that finds the later epoch itself.
func TestForcedEpochThatAFrontendSkips(t *testing.T) { missForcedEpoch(t, false) }

func missForcedEpoch(t *testing.T, renewFile bool) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	s := &site{t: t, dir: t.TempDir(), prime: buildPrime(t), port: must(ports.Reserve(10))}
	s.tls = certify(t, s.path("tls.crt"), s.path("tls.key"))
	s.run("prime-etcd init --dir c --base-port %d", s.port)
	s.startReplicas("c/")
	write := func() int64 {
		if renewFile {
			s.concatenate("c/front1/cluster.toml", "c/cluster.toml")
		}
		defer s.serve("c/front1", 0).Stop()
		client := s.client("", 0)
		defer client.Close()
		return must(client.Put(testcluster.Within(t), "key", "")).Header.Revision
	}
	change := func(sessions int) {
		s.run("prime change --dir c --operator-key c/operator.key --yes limits.sessions=%d", sessions)
	}
	before := write()
	change(5001)
	change(5002)
	if got := write(); got != before+1 {
		t.Fatalf("after ordinary reconfigurations: revision %d after %d", got, before)
	}
	s.forceChange("c")
	for _, r := range s.replicas[2:] {
		check(t, r.Ready(testcluster.Within(t)))
	}
	change(5003)
	raised := write()
	if raised < 1e9 || raised >= 1e14 {
		t.Fatalf("after a forced reconfiguration: revision %d", raised)
	}
	if got := write(); got != raised+1 {
		t.Errorf("after a restart: revision %d after %d", got, raised)
	}
}
