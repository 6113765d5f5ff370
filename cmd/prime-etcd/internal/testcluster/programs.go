package testcluster

import (
	"bytes"
	"context"
	"fmt"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/primebft/prime/internal/lab/procs"
)

// Patience is how long a test waits for something that has to happen.
const Patience = 3 * time.Minute

// Program is one of the tools in go.mod. The go command keeps them built, so all tests share one copy.
type Program string

// The programs.
const (
	PrimeEtcd Program = "github.com/primebft/prime/cmd/prime-etcd"
	Etcd      Program = "go.etcd.io/etcd/server/v3"
	Etcdctl   Program = "go.etcd.io/etcd/etcdctl/v3"
	Etcdutl   Program = "go.etcd.io/etcd/etcdutl/v3"
)

// builders has a function for each Program that has been asked for.
var builders sync.Map

// Path builds the program if that is needed, and says where it is.
func (p Program) Path(t testing.TB) string {
	t.Helper()
	build, _ := builders.LoadOrStore(p, sync.OnceValues(func() (string, error) {
		cmd := exec.Command("go", "tool", "-n", string(p))
		cmd.Env = append(cmd.Environ(), "CGO_ENABLED=0")
		return Output(cmd)
	}))
	path, err := build.(func() (string, error))()
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(path)
}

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

// Until asks again and again until check returns nil. When ctx ends first, it returns the last that check said.
func Until(ctx context.Context, check func() error) error {
	again := time.NewTicker(20 * time.Millisecond)
	defer again.Stop()
	for {
		err := check()
		if err == nil {
			return nil
		}
		select {
		case <-again.C:
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", ctx.Err(), err)
		}
	}
}
