package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/primebft/prime/internal/lab/proctest"
	"github.com/primebft/prime/internal/sys/ports"
)

func TestMain(m *testing.M) { os.Exit(proctest.Main(m)) }

// TestClassicCluster: four real daemons answer a client, continue when one is killed, and stop at SIGTERM.
//
//make:test-programs
func TestClassicCluster(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	program, dir := proctest.Build(t, proctest.Program{Package: "."}), t.TempDir()
	start := func(format string, args ...any) *proctest.Process {
		cmd := exec.Command(program, strings.Fields(fmt.Sprintf(format, args...))...)
		cmd.Dir = dir
		return proctest.Start(t, cmd)
	}
	succeeds := func(p *proctest.Process, text string) {
		t.Helper()
		if code := p.WaitExit(); code != 0 || !strings.Contains(p.Output(), text) {
			t.Fatalf("%s: exit code %d, want 0 and %q", p, code, text)
		}
	}
	base, err := ports.Reserve(2 * 4)
	if err != nil {
		t.Fatal(err)
	}
	var addresses strings.Builder
	for i := range 4 {
		fmt.Fprintf(&addresses, "%d 127.0.0.1:%d\n", i+1, base+2*i)
	}
	write(t, filepath.Join(dir, addressFile), addresses.String())
	succeeds(start("gen_keys"), "f=1, k=0")

	var daemons []*proctest.Process
	for id := 1; id <= 4; id++ {
		daemons = append(daemons, start("prime -i %d --sockets . --admin off", id))
	}
	proctest.WaitReady(daemons...)
	succeeds(start("client -i 1 -s 1 -c 100 --outstanding 10 --sockets ."), "100 updates answered")
	daemons[0].Kill()
	succeeds(start("client -i 2 -s 2 -c 20 --sockets ."), "20 updates answered")
	for _, p := range daemons[1:] {
		p.Signal(syscall.SIGTERM)
		succeeds(p, "")
	}
}
