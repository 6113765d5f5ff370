package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/primebft/prime/cmd/prime-etcd/internal/testcluster"
	"github.com/primebft/prime/internal/lab/procs"
	"github.com/primebft/prime/internal/sys/ports"
)

// TestMinimalBuild: the minimal build refuses `local` and fault injection, and serves etcd's clients.
func TestMinimalBuild(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	top := t.TempDir()
	program, dir := filepath.Join(top, "prime-etcd"), filepath.Join(top, "c")
	build := exec.Command("go", "build", "-tags", "prime_minimal", "-ldflags=-s -w", "-o", program,
		string(testcluster.PrimeEtcd))
	build.Env = append(build.Environ(), "CGO_ENABLED=0")
	must(testcluster.Output(build))
	command := func(args ...string) *exec.Cmd { return exec.CommandContext(testcluster.Within(t), program, args...) }

	port := must(ports.Reserve(9))
	address := fmt.Sprint("127.0.0.1:", port+8)
	refusedBy(t, command("local", "--dir", dir, "--listen", address, "--base-port", fmt.Sprint(port)), 2, "full build")
	if _, err := os.Stat(dir); err == nil {
		t.Error("a refused command has created a cluster")
	}
	if got := must(testcluster.Output(command("version"))); !strings.Contains(got, "minimal build") {
		t.Errorf("the version does not name the minimal build:\n%s", got)
	}
	must(testcluster.Output(command("init", "--dir", dir, "--base-port", fmt.Sprint(port))))
	refusedBy(t, command("replica", "--dir", filepath.Join(dir, "r1"), "--puppet"), 2, "full build")

	launch := func(name, verb string, flags ...string) testcluster.Process {
		line := append([]string{program, verb, "--dir", filepath.Join(dir, name)}, flags...)
		p := testcluster.Process{Replica: must(procs.Launch(name, 0, filepath.Join(dir, name), line, nil, nil))}
		t.Cleanup(p.Stop)
		return p
	}
	for _, name := range []string{"r1", "r2", "r3", "r4"} {
		launch(name, "replica")
	}
	check(t, launch("front1", "serve", "--listen", address).Ready(testcluster.Within(t)))
	long := testcluster.Patience.String()
	endpoint := []string{"--endpoints", address, "--dial-timeout", long, "--command-timeout", long}
	testcluster.Etcdctl.Must(t, append(endpoint, "put", "greeting", "hello")...)
	if got := testcluster.Etcdctl.Must(t, append(endpoint, "get", "greeting")...); got != "greeting\nhello\n" {
		t.Errorf("get greeting: %q", got)
	}
}
