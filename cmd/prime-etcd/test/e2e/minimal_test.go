package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/primebft/prime/cmd/prime-etcd/internal/testcluster"
	"github.com/primebft/prime/internal/lab/proctest"
	"github.com/primebft/prime/internal/sys/ports"
)

// TestMinimalBuild: the minimal build refuses `local` and fault injection, and serves etcd's clients.
func TestMinimalBuild(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	dir := filepath.Join(t.TempDir(), "c")
	program := proctest.Build(t, proctest.Program{Package: string(testcluster.PrimeEtcd),
		Flags: []string{"-tags=prime_minimal", testcluster.Stripped}})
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

	launch := func(name, verb string, flags ...string) *proctest.Process {
		args := append([]string{verb, "--dir", filepath.Join(dir, name)}, flags...)
		return proctest.Start(t, exec.Command(program, args...))
	}
	var replicas []*proctest.Process
	for _, name := range []string{"r1", "r2", "r3", "r4"} {
		replicas = append(replicas, launch(name, "replica"))
	}
	proctest.WaitReady(replicas...)
	proctest.WaitReady(launch("front1", "serve", "--listen", address))
	long := testcluster.Patience.String()
	endpoint := []string{"--endpoints", address, "--dial-timeout", long, "--command-timeout", long}
	testcluster.Etcdctl.Must(t, append(endpoint, "put", "greeting", "hello")...)
	if got := testcluster.Etcdctl.Must(t, append(endpoint, "get", "greeting")...); got != "greeting\nhello\n" {
		t.Errorf("get greeting: %q", got)
	}
}
