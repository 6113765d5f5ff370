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
		args := append([]string{"init", "--secure", "--json", "--dir", t.TempDir() + "/c"}, flags...)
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
	if v := create("--readers", "none", "--auth", "client"); len(v.Clients) != 1 || len(v.Readers) != 0 {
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
	short, long := join("--dir", dir+"/r1", "--secure"), join("--dir", dir+"/r2", "--auth=client", "--no-replicas-submit")
	if short.Digest != long.Digest || !short.Secure || !slices.Equal(short.Clients, []string{public}) {
		t.Errorf("with --secure %+v, with its settings %+v", short, long)
	}
	must(t, "init", "--dir", dir+"/open")
	r := command("join", "--secure", "--dir", dir+"/r3", "--running", dir+"/open/cluster.toml")
	if r.code != exitUsage || !strings.Contains(r.err, "can forge updates") {
		t.Errorf("joining a cluster that is not secure: %+v", r)
	}
}

func TestSecureRefusesContradictions(t *testing.T) {
	t.Parallel()
	for _, line := range []string{"init --auth replica", "init --clients any", "join --auth replica", "join --clients any",
		"demo --auth replica", "bench --auth replica", "bench --through socket", "bench --transfer 1MiB"} {
		r := command(append(strings.Fields(line), "--secure", "--dir", t.TempDir()+"/c")...)
		if r.code != exitUsage || !strings.Contains(r.err, "--secure: ") {
			t.Errorf("%s: %+v", line, r)
		}
	}
}

// TestForgeryNote: each of the three settings is reported when it alone is missing.
//
//make:test-slow
func TestForgeryNote(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	for flags, want := range map[string]string{
		"":                                    `(auth = "replica", clients = "any", replicas_submit = true)`,
		"--clients none --no-replicas-submit": `(auth = "replica")`,
		"--auth client --no-replicas-submit":  `(clients = "any")`,
		"--auth client --clients none":        "(replicas_submit = true)",
		"--secure --f 0":                      "(f = 0)",
		"--secure":                            "",
	} {
		dir := t.TempDir() + "/c"
		for _, args := range [][]string{append([]string{"init", "--dir", dir}, strings.Fields(flags)...),
			{"config", "check", "--dir", dir}, {"config", "check", "--dir", dir + "/r1"}} {
			r := command(args...)
			_, got, _ := strings.Cut(r.out, "can forge updates ")
			if got, _, _ = strings.Cut(got, ";"); got != want || r.code != exitDone {
				t.Errorf("%q, %v: %+v, want %s", flags, args, r, want)
			}
		}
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
	for _, name := range []string{"demo", "bench"} {
		r := command(name, "--secure", "--duration", "1s", "--outstanding", "2", "--json")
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
