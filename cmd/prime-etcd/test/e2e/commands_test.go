package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/primebft/prime/cmd/prime-etcd/internal/testcluster"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/procs"
	"github.com/primebft/prime/internal/lab/proctest"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/sys/ports"
)

// refused runs prime-etcd, which has to end with that code and one line that has these words.
func refused(t *testing.T, code int, words string, args ...string) {
	t.Helper()
	refusedBy(t, testcluster.PrimeEtcd.Command(t, args...), code, words)
}

func refusedBy(t *testing.T, cmd *exec.Cmd, code int, words string) {
	t.Helper()
	out, _ := cmd.CombinedOutput()
	var lines []string
	for line := range strings.Lines(string(out)) {
		if !strings.HasPrefix(line, "time=") {
			lines = append(lines, line)
		}
	}
	if cmd.ProcessState.ExitCode() != code || len(lines) != 1 || !strings.Contains(lines[0], words) {
		t.Errorf("%s: want exit %d and a line with %q, got %v and\n%s", cmd.Args[1:], code, words, cmd.ProcessState, out)
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func rewrite(t *testing.T, file, old, with string) {
	t.Helper()
	text := string(must(os.ReadFile(file)))
	if !strings.Contains(text, old) {
		t.Fatalf("%s has no %s", file, old)
	}
	check(t, os.WriteFile(file, []byte(strings.Replace(text, old, with, 1)), 0o644))
}

// TestBadInput: one line says what is wrong, and what to do.
//
//make:test-programs
func TestBadInput(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	top := t.TempDir()
	in := func(names ...string) string { return filepath.Join(append([]string{top}, names...)...) }
	port := must(ports.Reserve(9))
	testcluster.PrimeEtcd.Must(t, "init", "--dir", in("c"), "--fronts", "2", "--base-port", fmt.Sprint(port))
	front, file := in("c", "front1"), in("c", config.ClusterFile)
	rewrite(t, in("c", "r1", config.NodeFile), `kind = "etcd"`, `kind = "echo"`)
	rewrite(t, in("c", "r2", config.ClusterFile), "replicas_submit = false", "")
	rewrite(t, in("c", "front2", config.ClusterFile), `auth = "client"`, `auth = "replica"`)
	serve := func(flags ...string) []string {
		return append([]string{"serve", "--dir", front, "--listen", fmt.Sprint("127.0.0.1:", port+8)}, flags...)
	}
	for words, args := range map[string][]string{
		"--fronts 0: must be":               {"init", "--dir", in("d"), "--fronts", "0"},
		"--f, --k":                          {"init", "--dir", in("d"), "--k=-1"},
		"choose another --dir":              {"init", "--dir", in("c")},
		"if its key is no longer needed":    {"keygen", "--dir", front, "--cluster", file},
		"prime run --dir":                   {"replica", "--dir", in("c", "r1")},
		"replicas_submit":                   {"replica", "--dir", in("c", "r2")},
		"auth":                              {"quota", "1GiB", "--dir", in("c", "front2")},
		"specify a frontend directory":      {"quota", "1GiB", "--dir", in("c", "r3")},
		"etcdctl snapshot save":             {"import", in("none.db"), "--dir", front},
		"without http://":                   serve("--listen-metrics", "http://127.0.0.1:0"),
		"must be a URL":                     serve("--advertise-client-urls", "here"),
		"--bcrypt-cost 3":                   serve("--bcrypt-cost", "3"),
		"TLS requires both":                 serve("--cert-file", file),
		"requires --trusted-ca-file":        serve("--auto-tls", "--client-cert-auth"),
		"a certificate and its private key": serve("--cert-file", file, "--key-file", file),
		"a file that this user can read":    serve("--cert-file", in("none"), "--key-file", file),
	} {
		refused(t, 2, words, args...)
	}
	refused(t, 1, "timed out after 1ms", "quota", "1GiB", "--dir", front, "--timeout", "1ms")
	if _, err := os.Stat(in("d")); err == nil {
		t.Error("a cluster that was refused has left a folder")
	}
	var v struct{ Version, Etcd string }
	check(t, json.Unmarshal([]byte(testcluster.PrimeEtcd.Must(t, "version", "--json")), &v))
	if v.Version == "" || !strings.HasPrefix(v.Etcd, "3.") {
		t.Errorf("the version is %+v", v)
	}
}

// TestLocal: the commands of docs/etcd/start.md.
// What was put is there at the next start, and nothing runs in between.
//
//make:test-programs
func TestLocal(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	top, port := t.TempDir(), must(ports.Reserve(9))
	dir, address := filepath.Join(top, "demo"), fmt.Sprint("127.0.0.1:", port+8)
	etcdctl := func(args ...string) string {
		long := testcluster.Patience.String()
		return testcluster.Etcdctl.Must(t, append(args, "--endpoints", address, "--dial-timeout", long,
			"--command-timeout", long)...)
	}
	args := []string{"local", "--dir", dir, "--listen", address, "--base-port", fmt.Sprint(port)}
	command := append([]string{testcluster.PrimeEtcd.Path(t)}, args...)
	local := testcluster.Process{Replica: must(procs.Launch("local", 0, top, command, nil, nil))}
	t.Cleanup(local.Stop)
	check(t, local.Ready(testcluster.Within(t)))
	etcdctl("put", "greeting", "hello")
	refused(t, 1, "stop it first", args...)
	refused(t, 1, "stop it first", "replica", "--dir", filepath.Join(dir, "r1"))
	refused(t, 1, "stop it first", "serve", "--dir", filepath.Join(dir, "front1"), "--listen", "127.0.0.1:0")
	testcluster.PrimeEtcd.Must(t, "quota", "1GiB", "--dir", filepath.Join(dir, "front1"))
	local.Stop()
	check(t, local.Again(testcluster.Within(t)))
	if got := etcdctl("get", "greeting"); got != "greeting\nhello\n" {
		t.Errorf("after a second start: %q", got)
	}
}

// buildPrime builds the operators' program, in its own module.
func buildPrime(t *testing.T) func(args ...string) *exec.Cmd {
	program := proctest.Build(t, proctest.Program{Package: "./cmd/prime", Dir: filepath.Join("..", "..", "..", ".."),
		Flags: []string{testcluster.Stripped}})
	return func(args ...string) *exec.Cmd { return exec.CommandContext(testcluster.Within(t), program, args...) }
}

// TestWithPrime: prime shows, changes and backs up such a cluster, and runs none of its replicas. A front is added as
// docs/etcd/start.md says, and is taken away again.
func TestWithPrime(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	prime, c := buildPrime(t), testcluster.Start(t, testcluster.Options{})
	ctx, first := testcluster.Within(t), c.Fronts[0]
	must(testcluster.Client(t, first.URL).Put(ctx, "before", "the change"))
	must(testcluster.Output(prime("status", "--dir", c.Dir, "--wait")))
	refusedBy(t, prime("run", "--dir", c.Replica(1).Folder), 2, "prime-etcd replica --dir")

	var made struct {
		Dir       string
		PublicKey string `json:"public_key"`
	}
	check(t, json.Unmarshal([]byte(testcluster.PrimeEtcd.Must(t, "keygen", "--json", "--dir",
		filepath.Join(t.TempDir(), "added"), "--cluster", filepath.Join(c.Dir, config.ClusterFile))), &made))
	refused(t, 1, "--add-reader "+made.PublicKey, "serve", "--dir", made.Dir, "--listen", "127.0.0.1:0")
	change := func(how string) {
		must(testcluster.Output(prime("change", "--dir", c.Dir, "--operator-key", filepath.Join(c.Dir, "operator.key"),
			"--yes", how+"-client", made.PublicKey, how+"-reader", made.PublicKey)))
	}
	change("--add")
	added := c.AddFront(made.Dir, must(ports.Reserve(1)))
	check(t, c.Serve(ctx, added))
	if got := must(testcluster.Client(t, added.URL).Delete(ctx, "before")); got.Deleted != 1 {
		t.Errorf("the new front deletes %d keys", got.Deleted)
	}
	check(t, wait.Poll(ctx, func() error {
		if known := must(config.LoadCluster(filepath.Join(first.Dir, config.ClusterFile))); len(known.Clients) != 2 {
			return errors.New("the first front has not written the change down")
		}
		return nil
	}))
	change("--remove")
	select {
	case <-added.Ended():
	case <-ctx.Done():
		t.Fatal("a front that was removed goes on")
	}
	must(testcluster.Client(t, first.URL).Put(ctx, "after", "the changes"))
	first.Stop()
	must(testcluster.Output(prime("backup", "--dir", c.Dir, "--key", filepath.Join(first.Dir, "front.key"), "--newest",
		filepath.Join(t.TempDir(), "backup"))))
}
