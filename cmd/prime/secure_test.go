package main

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/lab/bench"
)

// clientList creates a client key, and returns its public key and a file that lists it.
func clientList(t *testing.T) (public, file string) {
	t.Helper()
	file = filepath.Join(t.TempDir(), "clients")
	public = must(t, "clients", "keygen", file+".key")
	if err := os.WriteFile(file, []byte(public), 0o600); err != nil {
		t.Fatal(err)
	}
	if r := command("clients", "keygen", file+".key"); r.code != exitUsage {
		t.Errorf("an existing key file: %+v", r)
	}
	return strings.TrimSpace(public), file
}

func TestInitSecure(t *testing.T) {
	t.Parallel()
	create := func(flags ...string) clusterView {
		args := append([]string{"init", "--json", "--dir", t.TempDir() + "/c"}, flags...)
		v := decode[clusterView](t, must(t, args...))
		if !v.Secure || v.Auth != "client" || v.Any || !v.NoReplicasSubmit {
			t.Errorf("%v: %+v", flags, v)
		}
		return v
	}
	v := create()
	key, err := config.ReadKey(v.ClientKey)
	if err != nil {
		t.Fatal(err)
	}
	want := []string{fmt.Sprintf("%x", key.Public())}
	if !slices.Equal(v.Clients, want) || !slices.Equal(v.Readers, want) {
		t.Errorf("clients %v and readers %v, want %v", v.Clients, v.Readers, want)
	}
	if v := create("--readers", "none", "--auth", "client", "--no-replicas-submit"); len(v.Clients) != 1 || len(v.Readers) != 0 {
		t.Errorf("--readers none: %+v", v)
	}
	public, file := clientList(t)
	if v := create("--clients", file); !slices.Equal(v.Clients, []string{public}) || exists(v.Dir, config.ClientKeyFile) {
		t.Errorf("--clients: %+v", v)
	}
}

func TestJoinSecure(t *testing.T) {
	t.Parallel()
	public, file := clientList(t)
	dir := t.TempDir()
	var files []string
	for _, id := range []string{"1", "2", "3", "4"} {
		must(t, "keygen", "--dir", dir+"/r"+id, "--id", id)
		files = append(files, dir+"/r"+id+"/r"+id+".public.toml")
	}
	join := func(flags ...string) clusterView {
		return decode[clusterView](t, must(t, slices.Concat([]string{"join", "--json", "--clients", file}, flags, files)...))
	}
	short, long := join("--dir", dir+"/r1"), join("--dir", dir+"/r2", "--auth=client", "--no-replicas-submit")
	if short.Digest != long.Digest || !short.Secure || !slices.Equal(short.Clients, []string{public}) {
		t.Errorf("by default %+v, with the flags %+v", short, long)
	}
}

func TestHelpShowsOnlyTheOptOuts(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"init", "join", "config import", "demo", "bench", "lab"} {
		help := must(t, append(strings.Fields(name), "--help")...)
		creates := !slices.Contains([]string{"demo", "bench", "lab"}, name)
		if strings.Contains(help, "--[no-]replicas-submit") != creates {
			t.Errorf("%s:\n%s", name, help)
		}
	}
}

// TestEveryNewClusterIsSecure covers the commands that write a cluster's files, except join.
func TestEveryNewClusterIsSecure(t *testing.T) {
	t.Parallel()
	hosts := filepath.Join(t.TempDir(), "hosts")
	if err := os.WriteFile(hosts, []byte("1 192.0.2.1\n2 192.0.2.2\n3 192.0.2.3\n4 192.0.2.4\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, args := range [][]string{{"init"}, {"init", "--hosts", hosts}, {"init", "--hosts", hosts, "--preset", "local"},
		{"config", "import", "--address", hosts}} {
		dir := t.TempDir() + "/c"
		must(t, append(args, "--dir", dir)...)
		c, err := config.Load(dir + "/r4")
		if err != nil || !c.Cluster.IsSecure() || len(c.Cluster.Clients) != 1 || !exists(dir, config.ClientKeyFile) {
			t.Errorf("%v: %v, %s", args, err, c.Cluster.ForgeryWarning())
		}
	}
}

// TestOptOuts: each flag changes one setting, and init and config check name that setting and its remedy.
//
//make:test-slow
func TestOptOuts(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	for flags, want := range map[string]struct{ name, cause, change string }{
		"--auth replica":    {"forgeable", `(auth = "replica")`, "auth=client"},
		"--clients any":     {"forgeable", `(clients = "any")`, "clients=none --add-client clients.txt"},
		"--replicas-submit": {"replicas-submit", "(replicas_submit = true) in its own name", "replicas_submit=false"},
		"--f 0":             {cause: "(f = 0)"},
		"":                  {},
	} {
		dir := t.TempDir() + "/c"
		remedy := "run: prime change --dir " + dir + " --operator-key " + dir + "/operator.key " + want.change
		for _, args := range [][]string{append([]string{"init", "--dir", dir}, strings.Fields(flags)...),
			{"config", "check", "--dir", dir}, {"config", "check", "--dir", dir + "/r1"}} {
			r := command(args...)
			_, got, _ := strings.Cut(r.out, "can forge updates ")
			if got, _, _ = strings.Cut(got, ";"); got != want.cause || r.code != exitDone ||
				strings.Contains(r.out, remedy+"\n") != (want.name != "") {
				t.Errorf("%q, %v: %+v, want %+v", flags, args, r, want)
			}
		}
		found := decode[[]struct{ Warning, Remedy string }](t, must(t, "config", "check", "--dir", dir, "--json"))
		if want.name == "" && len(found) != 0 ||
			want.name != "" && (len(found) != 1 || found[0].Warning != want.name || !strings.HasSuffix(found[0].Remedy, remedy)) {
			t.Errorf("%q: %+v", flags, found)
		}
	}
}

// singleReplica creates and starts a cluster of one replica, and returns its directory.
func singleReplica(t *testing.T, flags ...string) (string, *prime.Replica) {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "demo")
	mustWithoutTolerance(t, append([]string{"init", "--dir", dir, "--f", "0", "--base-port", fmt.Sprint(freePorts(t, 2))},
		flags...)...)
	cfg, err := prime.LoadConfig(filepath.Join(dir, "r1"))
	if err != nil {
		t.Fatal(err)
	}
	echo := app.NewMap(func(_ map[string]string, r app.Record) []byte { return r.Payload }, nil)
	r, err := prime.Open(cfg, echo, prime.WithControlSocket())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = r.CloseNow() })
	if err := r.Ready(t.Context()); err != nil {
		t.Fatal(err)
	}
	return dir, r
}

func TestNewClusterRefusesForgedUpdates(t *testing.T) {
	t.Parallel()
	dir, r := singleReplica(t)
	wantResult(t, command("submit", "--dir", dir+"/r1", "x"), exitFailed, "replicas may not submit",
		"use prime submit --dir "+dir+"\n")
	_, unlisted := clientList(t)
	wantResult(t, command("submit", "--dir", dir, "--key", unlisted+".key", "x"), exitFailed, "does not allow client")
	wantResult(t, command("submit", "--dir", dir, "--result", "listed"), exitDone, "listed")
	if s := r.Status(); slices.ContainsFunc(s.Troubles, isForgery) {
		t.Errorf("warnings: %+v", s.Troubles)
	}
}

// TestWarningNamesTheChange: a forgeable cluster is ready, and the command in its warning secures it.
func TestWarningNamesTheChange(t *testing.T) {
	t.Parallel()
	dir, r := singleReplica(t, "--auth", "replica", "--clients", "any", "--replicas-submit")
	warning := func() prime.Trouble {
		all := r.Status().Troubles
		if i := slices.IndexFunc(all, isForgery); i >= 0 {
			return all[i]
		}
		return prime.Trouble{}
	}
	w := warning()
	for _, asked := range []string{dir, dir + "/r1"} {
		if out := must(t, "status", "--dir", asked, "--wait"); w.Name != "forgeable" || strings.Count(out, w.Text+"\n") != 1 {
			t.Fatalf("warning %+v, status:\n%s", w, out)
		}
	}
	if o := decode[overview](t, must(t, "status", "--dir", dir, "--wait", "--json")); o.Warning.Text != w.Text {
		t.Errorf("JSON has %+v", o.Warning)
	}
	_, list := clientList(t)
	_, line, _ := strings.Cut(strings.Replace(w.Text, "--add-client clients.txt", "--add-client "+list, 1), "run: prime ")
	wantResult(t, command(append(strings.Fields(line), "--yes")...), exitDone, "epoch 2 is running")
	if out := must(t, "status", "--dir", dir, "--wait"); warning().Name != "" || strings.Contains(out, "INSECURE") {
		t.Errorf("after the change: %+v\n%s", warning(), out)
	}
	wantResult(t, command("submit", "--dir", dir+"/r1", "x"), exitFailed, "replicas may not submit", "--key FILE")
	must(t, "submit", "--dir", dir, "--key", list+".key", "x")
}

func TestCommandsUseTheClientKeyOfDir(t *testing.T) {
	t.Parallel()
	dir, _ := singleReplica(t)
	file := filepath.Join(dir, config.ClusterFile)
	for _, path := range []string{dir, file} {
		must(t, "submit", "--dir", path, "x")
		wantResult(t, command("follow", "--cluster", path, "--once"), exitDone)
	}
	wantResult(t, command("backup", "--dir", dir, filepath.Join(t.TempDir(), "backup")), exitDone)

	wantResult(t, command("submit", "--dir", dir, "--number", "7@r1", "x"), exitUsage, "r1 assigned this number")

	key := filepath.Join(dir, config.ClientKeyFile)
	commands := [][]string{{"submit", "--dir", file, "x"}, {"follow", "--cluster", dir, "--once"},
		{"proxy", "--dir", dir, "--socket", filepath.Join(t.TempDir(), "s")},
		{"backup", "--dir", dir, filepath.Join(t.TempDir(), "backup")}}
	if err := os.WriteFile(key, []byte("damaged"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, args := range commands {
		wantResult(t, command(args...), exitUsage, key)
	}
	if err := os.Remove(key); err != nil {
		t.Fatal(err)
	}
	for _, args := range commands[:3] {
		wantResult(t, command(args...), exitUsage, "--key: there is no "+key)
	}
}

func TestSubmitWithKey(t *testing.T) {
	t.Parallel()
	c := serveForReceipts(t)
	args := []string{"submit", "--dir", c.dir, "--key", c.path("client.key"), "--json"}
	first := decode[submitted](t, must(t, append(args, "x")...))
	again := decode[submitted](t, must(t, append(args, "--number", fmt.Sprint(first.Seq), "x")...))
	if string(first.Result) != "ok:x" || again.Ordinal != first.Ordinal || c.ports.Executed() != 1 {
		t.Errorf("%+v, then %+v; %d executed", first, again, c.ports.Executed())
	}
	text, err := os.ReadFile(c.path(config.ClusterFile))
	if err == nil { // commands take turns only under rules without claims
		text = regexp.MustCompile(`(?m)^rules = \d+`).ReplaceAll(text, []byte("rules = 7"))
		err = os.WriteFile(c.path(config.ClusterFile), text, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	lock, err := (&submitCmd{Key: c.path("client.key")}).lockKey(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	r := command(append(args, "--timeout", "1ms", "y")...)
	if err := lock.Close(); err != nil || r.code != exitFailed || !strings.Contains(r.err, "another prime submit") {
		t.Errorf("while the key is in use: %+v, %v", r, err)
	}
	var out, errs bytes.Buffer
	code := run(append(args, "-"), strings.NewReader("a\n-\n"+strings.Repeat("b", 2<<20)+"\nc\n"), &out, &errs)
	var results []string
	for line := range strings.Lines(out.String()) {
		results = append(results, string(decode[submitted](t, line).Result))
	}
	if code == exitDone || !slices.Equal(results, []string{"ok:a", "ok:-"}) || !strings.Contains(errs.String(), "line 3") {
		t.Errorf("exit %d, results %q: %s", code, results, &errs)
	}
}

func TestDemoAndBenchSecure(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Setenv("TMPDIR", t.TempDir())
	for _, name := range []string{"demo", "bench", "lab"} {
		r := command(name, "--duration", "1s", "--outstanding", "2", "--json")
		if r.code != exitDone {
			t.Fatalf("%s: %+v", name, r)
		}
		if report := decode[bench.Report](t, r.out); !report.Secure || !report.Agreed || report.Failed != 0 {
			t.Errorf("%s: %+v", name, report)
		}
	}
}

func TestSubmitRefusesAnInvalidCertificate(t *testing.T) {
	t.Parallel()
	c := serveForReceipts(t)
	cluster, err := config.LoadCluster(c.path(config.ClusterFile))
	if err != nil {
		t.Fatal(err)
	}
	payload := reconfig.Decision{Epoch: cluster.Epoch + 1, Until: time.Unix(0, 0)}.Payload()
	var out, errs bytes.Buffer
	code := run([]string{"submit", "--dir", c.dir, "--key", c.path("client.key"), "--json", "--number", "0", "-"},
		bytes.NewReader(append(payload, '\n')), &out, &errs)
	if code != exitFailed || decode[undecided](t, out.String()).Outcome != "refused" || c.ports.Executed() != 0 {
		t.Errorf("exit %d: %s%s", code, &out, &errs)
	}
}
