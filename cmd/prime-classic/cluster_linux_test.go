package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/primebft/prime/internal/lab/proctest"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/rpc/control"
)

func TestMain(m *testing.M) { os.Exit(proctest.Main(m)) }

// installation is a directory with an address.config of four servers.
type installation struct {
	*testing.T
	program, dir string
	admin        int // server i has its admin endpoint at this port plus i
}

func newInstallation(t *testing.T) installation {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	base := proctest.Ports(t, 3*4)
	in := installation{t, proctest.Build(t, proctest.Program{Package: "."}), t.TempDir(), base + 7}
	var addresses strings.Builder
	for i := range 4 {
		fmt.Fprintf(&addresses, "%d 127.0.0.1:%d\n", i+1, base+2*i)
	}
	write(t, filepath.Join(in.dir, addressFile), addresses.String())
	return in
}

func (in installation) start(format string, args ...any) *proctest.Process {
	cmd := exec.Command(in.program, strings.Fields(fmt.Sprintf(format, args...))...)
	cmd.Dir = in.dir
	return proctest.Start(in.T, cmd)
}

func (in installation) succeeds(p *proctest.Process, text string) {
	in.Helper()
	if code := p.WaitExit(); code != 0 || !strings.Contains(p.Output(), text) {
		in.Fatalf("%s: exit code %d, want 0 and %q", p, code, text)
	}
}

// TestClassicCluster: four real daemons answer a client, continue when one is killed, and stop at SIGTERM.
//
//make:test-programs
func TestClassicCluster(t *testing.T) {
	in := newInstallation(t)
	start, succeeds := in.start, in.succeeds
	succeeds(start("gen_keys"), "f=1, k=0")

	var daemons []*proctest.Process
	for id := 1; id <= 4; id++ {
		daemons = append(daemons, start("prime -i %d --sockets . --admin off", id))
	}
	proctest.WaitReady(daemons...)
	checkApplicationHealth(t, in.dir)
	succeeds(start("client -i 1 -s 1 -c 100 --outstanding 10 --sockets ."), "100 updates answered")
	daemons[0].Kill()
	succeeds(start("client -i 2 -s 2 -c 20 --sockets ."), "20 updates answered")
	for _, p := range daemons[1:] {
		p.Signal(syscall.SIGTERM)
		succeeds(p, "")
	}
}

// The daemon explains its settings before it starts the replica. A log that is already full must not stop it there.
func TestDaemonStartsWithBlockedLog(t *testing.T) {
	in := newInstallation(t)
	in.succeeds(in.start("gen_keys"), "f=1, k=0")
	unread, full, err := os.Pipe()
	in.must(err)
	defer unread.Close()
	defer full.Close()
	size, err := unix.FcntlInt(full.Fd(), unix.F_GETPIPE_SZ, 0)
	in.must(err)
	_, err = full.Write(make([]byte, size))
	in.must(err)
	daemon := exec.Command(in.program, "prime", "-i", "1", "--sockets", ".", "--admin", "off")
	daemon.Dir, daemon.Stderr = in.dir, full
	in.must(daemon.Start())
	defer func() { _, _ = daemon.Process.Kill(), daemon.Wait() }()
	wait.Until(t, "the replica has a control socket", func() bool {
		_, err := os.Stat(filepath.Join(in.dir, replicaDir(1), control.SocketName))
		return err == nil
	})
}
