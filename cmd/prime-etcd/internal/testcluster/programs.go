package testcluster

import (
	"bytes"
	"context"
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/internal/lab/procs"
	"github.com/primebft/prime/internal/lab/proctest"
)

// Patience is how long a test waits for something that has to happen.
const Patience = 3 * time.Minute

// Program is prime-etcd or one of the tools in go.mod.
type Program string

// The programs.
const (
	PrimeEtcd Program = "github.com/primebft/prime/cmd/prime-etcd"
	Etcd      Program = "go.etcd.io/etcd/server/v3"
	Etcdctl   Program = "go.etcd.io/etcd/etcdctl/v3"
	Etcdutl   Program = "go.etcd.io/etcd/etcdutl/v3"
)

// Path builds the program at the first call, and returns its path. TestMain must call proctest.Main.
func (p Program) Path(t testing.TB) string {
	t.Helper()
	return proctest.Build(t, proctest.Program{Package: string(p), Flags: []string{Stripped}})
}

// Stripped is the flag of go build that omits debug information, so that linking is faster.
const Stripped = "-ldflags=-s -w"

// Command is the program with arguments. It does not outlive the test.
func (p Program) Command(t testing.TB, args ...string) *exec.Cmd {
	t.Helper()
	return procs.Child(exec.CommandContext(t.Context(), p.Path(t), args...))
}

// Must runs the program, which has to succeed, and returns its standard output.
func (p Program) Must(t testing.TB, args ...string) string {
	t.Helper()
	out, err := Output(p.Command(t, args...))
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// Output runs a command and returns its standard output. An error has the command line and its standard error.
func Output(cmd *exec.Cmd) (string, error) {
	var complaints bytes.Buffer
	cmd.Stderr = &complaints
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s", strings.Join(cmd.Args, " "), err, &complaints)
	}
	return string(out), err
}

// Within is a context that ends with the test, or with its patience.
func Within(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), Patience)
	t.Cleanup(cancel)
	return ctx
}
