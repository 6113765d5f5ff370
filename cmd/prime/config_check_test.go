package main

import (
	"crypto/ed25519"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/server/datadir"
)

// TestConfigCheckReadsWhatAStartReads: a damaged file is reported once, for the replica's and the cluster's directory.
func TestConfigCheckReadsWhatAStartReads(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "c")
	must(t, "init", "--dir", dir)
	r1 := filepath.Join(dir, "r1")
	node, err := os.ReadFile(filepath.Join(r1, config.NodeFile))
	if err != nil {
		t.Fatal(err)
	}
	edit := func(old, now string) string { return strings.Replace(string(node), old, now, 1) }
	for _, c := range []struct{ file, text, names string }{
		{"operators.toml", "this is = not [ toml", "operators.toml"},
		{"operators.toml", "quorum = 3\nkeys = []", "operators.toml"},
		{"renewal.json", "{", "renewal.json"},
		{"ending.json", "{", "ending.json"},
		{"application.json", "{", "application.json"},
		{"started", `{"format": 99, "started": "2026-01-01T00:00:00Z"}`, "format 99"},
		{"control.sock", "not a socket", "control.sock"},
		{"node.toml", edit("\n[network]\n", "\n[network]\noverlay = \"topology.toml\"\n"), "topology.toml"},
	} {
		path := filepath.Join(r1, c.file)
		before, missing := os.ReadFile(path)
		if err := os.WriteFile(path, []byte(c.text), 0o600); err != nil {
			t.Fatal(err)
		}
		for _, checked := range []string{r1, dir} {
			r := command("config", "check", "--dir", checked, "--json")
			if r.code != exitUsage || !strings.Contains(r.out, c.names) || len(decode[[]config.Problem](t, r.out)) != 1 {
				t.Errorf("%s: %+v", c.file, r)
			}
		}
		if err := os.Remove(path); err != nil || missing == nil && os.WriteFile(path, before, 0o600) != nil {
			t.Fatalf("cannot restore %s: %v", path, err)
		}
	}
	must(t, "config", "check", "--dir", dir)
}

// TestConfigCheckOfFrontend: a frontend's key is read, and its cluster must be fit for prime-etcd.
func TestConfigCheckOfFrontend(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "c")
	must(t, "init", "--dir", dir, "--replicas-submit")
	frontend := filepath.Join(dir, "front1")
	key := filepath.Join(frontend, config.FrontendKeyFile)
	_, private, err := ed25519.GenerateKey(nil)
	if err = errors.Join(err, os.Mkdir(frontend, 0o700), config.WriteKey(key, private, "front1"), os.Chmod(key, 0o644),
		os.Link(filepath.Join(dir, config.ClusterFile), filepath.Join(frontend, config.ClusterFile))); err != nil {
		t.Fatal(err)
	}
	for _, checked := range []string{frontend, dir} {
		if r := command("config", "check", "--dir", checked); r.code != exitUsage || !strings.Contains(r.err, key) ||
			!strings.Contains(r.err, "replicas_submit") {
			t.Errorf("%+v", r)
		}
	}
}

// TestConfigCheckFindsCurlyQuotes: each kind of directory is checked before an upgrade, and none is changed.
func TestConfigCheckFindsCurlyQuotes(t *testing.T) {
	t.Chdir(t.TempDir())
	must(t, "init", "--dir", "c")
	must(t, "topology", "make", "--dir", "net", "--cluster", "c", "--sites", "2")
	node, err := os.ReadFile("c/r2/node.toml")
	node = []byte(strings.Replace(string(node), `#kind = "echo"`, `kind = "classic"`, 1))
	err = errors.Join(err, os.WriteFile("c/r2/node.toml", node, 0o600), os.Mkdir("data", 0o700),
		os.WriteFile("address.config", []byte("1 \"127.0.0.1\"\n"), 0o600),
		os.Link("c/r3/node.toml", "data/node.toml"), os.Symlink("moved", "data/cluster.toml"))
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ flags, files string }{
		{"--dir c/r1", "c/r1/cluster.toml c/r1/node.toml c/r1/operators.toml"},
		{"--dir new --settings c/r1", "c/r1/cluster.toml c/r1/node.toml c/r1/operators.toml"},
		{"--dir data --settings c/r3", "c/r3/cluster.toml data/node.toml c/r3/operators.toml"},
		{"--dir net/n1", "net/n1/cluster.toml net/n1/topology.toml net/n1/operators.toml"},
		{"--dir c/r2", "address.config"},
	} {
		args := strings.Fields("config check " + c.flags)
		must(t, args...)
		for file := range strings.FieldsSeq(c.files) {
			text, err := os.ReadFile(file)
			curly := strings.ReplaceAll(string(text), `"`, "”")
			err = errors.Join(err, os.WriteFile(file, []byte(curly), 0o600))
			r := command(args...)
			if r.code != exitUsage || !strings.Contains(r.err, file+":") || !strings.Contains(r.err, "curly quote") {
				t.Errorf("%s, %s: %+v", c.flags, file, r)
			}
			if err = errors.Join(err, os.WriteFile(file, text, 0o600)); err != nil {
				t.Fatal(err)
			}
		}
	}
	if entries, _ := os.ReadDir("data"); len(entries) != 2 || exists(".", "new") {
		t.Errorf("the check has created files: %v", entries)
	}
}

func TestCheckOfAClientDirectory(t *testing.T) {
	t.Parallel()
	cluster, dir := filepath.Join(t.TempDir(), "c"), t.TempDir()
	must(t, "init", "--dir", cluster, "--preset", "geo", "--uplink-mbit", "50")
	for _, name := range []string{config.ClusterFile, config.ClientKeyFile} {
		if err := os.Rename(filepath.Join(cluster, name), filepath.Join(dir, name)); err != nil {
			t.Fatal(err)
		}
	}
	if out := must(t, "config", "check", "--dir", dir); out != dir+": no fault\n" {
		t.Errorf("advice for a client:\n%s", out)
	}
	if err := os.WriteFile(filepath.Join(dir, config.ClientKeyFile), []byte("junk"), 0o600); err != nil {
		t.Fatal(err)
	}
	wantResult(t, command("config", "check", "--dir", dir), exitUsage, config.ClientKeyFile)
}

func TestCheckPredictsTheRefusalOfABuiltInApplication(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "c")
	must(t, "init", "--dir", dir)
	for replica, marker := range map[string]string{"r1": datadir.ProcessFile, "r2": datadir.EmbeddedFile} {
		if err := os.WriteFile(filepath.Join(dir, replica, marker), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	wantResult(t, command("config", "check", "--dir", filepath.Join(dir, "r1")), exitUsage, `set it to "socket"`)
	wantResult(t, command("config", "check", "--dir", filepath.Join(dir, "r2")), exitDone, "prime run refuses")
}

// A replica adopts a change with its history and state, so copying the file over its own is no remedy.
func TestCheckOfAReplicaThatMissedAChange(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "c")
	must(t, "init", "--dir", dir)
	file := filepath.Join(dir, config.ClusterFile)
	later, err := config.LoadCluster(file)
	later.Epoch++
	if err := errors.Join(err, os.WriteFile(file, later.Encode(), 0o644)); err != nil {
		t.Fatal(err)
	}
	wantResult(t, command("config", "check", "--dir", dir), exitUsage, "updates its file itself")
}
