package main

import (
	"crypto/ed25519"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/cmd/prime/internal/apps"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/ops/etcdconf"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/manage"
)

// wantResult checks a command's exit code, and that its output contains each phrase.
func wantResult(t *testing.T, r result, code int, phrases ...string) {
	t.Helper()
	for _, phrase := range append(phrases, "") {
		if r.code != code || !strings.Contains(r.out+r.err, phrase) {
			t.Fatalf("want exit %d and %q, got exit %d\n%s%s", code, phrase, r.code, r.out, r.err)
		}
	}
}

// frontendFile writes the public key file of a new frontend.
func frontendFile(t *testing.T, name string) (file string, key [32]byte) {
	t.Helper()
	public, _, _ := ed25519.GenerateKey(nil)
	file, key = filepath.Join(t.TempDir(), "front.pub"), [32]byte(public)
	line := etcdconf.EncodeFrontends(etcdconf.Frontend{Key: key, Name: name})
	if err := os.WriteFile(file, line, 0o600); err != nil {
		t.Fatal(err)
	}
	return file, key
}

// TestJoinEtcd checks that prime join configures a replica of prime-etcd and names the program that runs it.
func TestJoinEtcd(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	in := func(names ...string) string { return filepath.Join(append([]string{dir}, names...)...) }
	var public []string
	for _, id := range []string{"1", "2", "3", "4"} {
		must(t, "keygen", "--dir", in("r"+id), "--id", id, "--host", "192.0.2."+min(id, "3"))
		public = append(public, in("r"+id, "r"+id+".public.toml"))
	}
	frontends, key := frontendFile(t, "web1")
	operator := strings.TrimSpace(must(t, "operators", "keygen", in("operator.key")))
	join := func(clients string) result { // flags separate the files
		return command("join", public[0], "--dir", in("r1"), public[1], public[2], "--app=etcd", "--operator", operator,
			public[3], "--clients", clients)
	}
	wantResult(t, join("any"), exitUsage, "--app etcd: requires")
	wantResult(t, join(frontends), exitDone, "with: prime-etcd replica --dir", "warning: r3, r4 are on the same host")
	cfg, err := config.Load(in("r1"))
	if err != nil || !etcdconf.LooksLikeEtcd(cfg.Cluster) || !slices.Equal(cfg.Cluster.Readers, [][32]byte{key}) {
		t.Fatalf("%v: %+v", err, cfg.Cluster)
	}
	running := []string{"join", "--running", in("r1", config.ClusterFile), "--preset", "lan", "--dir"}
	wantResult(t, command(append(running, in("r2"), "--app", "etcd")...), exitDone, "with: prime-etcd replica --dir")
	wantResult(t, command("run", "--dir", in("r2")), exitUsage, "prime-etcd replica --dir")
	wantResult(t, command(append(running, in("r3"), "--app", "socket")...), exitDone, "with: prime run")

	cfg.Cluster.ApplicationVersion = 1
	for _, cfg.Node.App.Kind = range []string{"echo", "digest", "store"} {
		application, _, _ := apps.New(cfg, nil)
		restore := application.(app.Snapshotter).Restore(strings.NewReader("prime-etcd snapshot 1\n" + operator))
		for _, err := range []error{restore, hasApplication(cfg)} {
			if !strings.Contains(fmt.Sprint(err), "prime-etcd replica") {
				t.Errorf("%s in a cluster of prime-etcd: %v", cfg.Node.App.Kind, err)
			}
		}
	}
}

// TestInitWarnsWithoutTolerance checks the warnings about clusters that one compromised machine can subvert.
func TestInitWarnsWithoutTolerance(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ hosts, flags, want string }{
		{"1 a\n2 b\n3 c\n", "--f 0 --k 1", "warning: with f = 0"},
		{"1 a\n2 b\n3 c\n4 A.\n", "", "warning: r1, r4 are on the same host, a:"},
		{"1 a\n2 b\n3 c\n4 d\n", "", ""},
	} {
		hosts := filepath.Join(t.TempDir(), "hosts")
		if err := os.WriteFile(hosts, []byte(c.hosts), 0o600); err != nil {
			t.Fatal(err)
		}
		r := command(append([]string{"init", "--dir", hosts + ".d", "--hosts", hosts}, strings.Fields(c.flags)...)...)
		if wantResult(t, r, exitDone, c.want); c.want == "" && r.err != "" {
			t.Errorf("four hosts: %s", r.err)
		}
	}
}

// TestFrontendsByName adds, replaces and revokes frontends.
//
//make:test-slow
func TestFrontendsByName(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	c := serveWithoutClients(t)
	want := func(frontends ...etcdconf.Frontend) {
		t.Helper()
		var keys [][32]byte
		for _, f := range frontends {
			keys = append(keys, f.Key)
		}
		known, err := etcdconf.KnownFrontends(c.dir)
		if now := c.now(); err != nil || !slices.Equal(known, frontends) || !slices.Equal(now.Clients, keys) ||
			!slices.Equal(now.Readers, keys) {
			t.Fatalf("want %v, got names %v (%v), clients %x, readers %x", frontends, known, err, now.Clients, now.Readers)
		}
	}
	first, firstKey := frontendFile(t, "web")
	second, secondKey := frontendFile(t, "web")
	wantResult(t, c.change("--add-frontend", first, "--dry-run"), exitDone)
	want()
	wantResult(t, c.change("--add-frontend", first, "limits.sessions=20000"), exitDone)
	wantResult(t, c.change("--add-frontend", second), exitUsage, "another frontend is named web")
	wantResult(t, c.change("--remove-frontend", "db"), exitUsage, "is not a name")
	wantResult(t, c.change("--remove-frontend", second), exitUsage, "is not listed")
	want(etcdconf.Frontend{Key: firstKey, Name: "web"})
	for range 2 {
		wantResult(t, c.change("--add-frontend", second, "--remove-frontend", "web"), exitDone)
		want(etcdconf.Frontend{Key: secondKey, Name: "web"})
	}
	wantResult(t, c.change("--remove-frontend", "web"), exitDone)
	want()
}

// TestRestoreChecksEtcdSettings checks that a backup of prime-etcd needs a cluster in which its replicas start.
func TestRestoreChecksEtcdSettings(t *testing.T) {
	t.Parallel()
	var cluster config.Cluster
	if etcdconf.CheckRestore(cluster) == nil {
		t.Error("a cluster in which replicas may write is accepted")
	}
	etcdconf.ForEtcd(&cluster)
	if err := etcdconf.CheckRestore(cluster); err != nil {
		t.Error(err)
	}
}

// TestFrontendsFile checks that frontends.txt lists a key only while a change has authorized it, and the warnings.
func TestFrontendsFile(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	c := serveChangeable(t, group.MustNew(1, 0))
	want := func(names int, keys ...[32]byte) {
		t.Helper()
		known, err := etcdconf.KnownFrontends(c.dir)
		listed, _ := config.ReadClients(c.path(etcdconf.FrontendsFile)) // as prime join --clients does; it may be missing
		if err != nil || len(known) != names || !slices.Equal(listed, keys) {
			t.Fatalf("want %d names and keys %x, got %v (%v) and %x", names, keys, known, err, listed)
		}
	}
	web, key := frontendFile(t, "web")
	_, other := frontendFile(t, "")
	for name, code := range map[string]int{"": exitUsage, "db": exitDone} {
		both := etcdconf.EncodeFrontends(etcdconf.Frontend{Key: key, Name: "web"}, etcdconf.Frontend{Key: other, Name: name})
		if err := os.WriteFile(c.path("both.pub"), both, 0o600); err != nil {
			t.Fatal(err)
		}
		says := map[string]string{"": "has no name", "db": "full access to the store: web, db"}[name]
		wantResult(t, c.change("--add-frontend", c.path("both.pub"), "--dry-run"), code, says)
	}

	declining := changeMakeCmd{changeFlags: changeFlags{Dir: c.dir}, Timeout: time.Minute}
	declining.AddFrontend = []string{web}
	operator, err := config.ReadKey(c.path("operator.key"))
	if err != nil {
		t.Fatal(err)
	}
	err = declining.reconfigure(&globals{ctx: t.Context(), in: strings.NewReader("n\n"), out: io.Discard, err: io.Discard},
		manage.Change{}, operator)
	if !strings.Contains(fmt.Sprint(err), "not confirmed") {
		t.Fatalf("declined: %v", err)
	}
	want(0)

	wantResult(t, c.change("--add-frontend", web, "--out", c.path("add.json")), exitDone)
	want(1)
	wantResult(t, c.change("--remove-frontend", "web"), exitDone, "warning: --remove-frontend: the key of web")
	wantResult(t, command("change", "submit", "--dir", c.dir, "--yes", c.path("add.json")), exitDone)
	want(1, key)
}
