package main

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/primebft/prime/internal/lab/proctest"
	"github.com/primebft/prime/internal/lab/transport/transporttest"
)

// terminal is a pseudo-terminal: what a program writes there, and what somebody types.
type terminal struct {
	user, program *os.File

	mu   sync.Mutex
	text bytes.Buffer
}

func openTerminal(t *testing.T) *terminal {
	t.Helper()
	user, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Skipf("this machine has no pseudo-terminals: %v", err)
	}
	t.Cleanup(func() { _ = user.Close() })
	number, err := unix.IoctlGetInt(int(user.Fd()), unix.TIOCGPTN)
	if err == nil {
		err = unix.IoctlSetPointerInt(int(user.Fd()), unix.TIOCSPTLCK, 0)
	}
	if err != nil {
		t.Fatal(err)
	}
	program, err := os.OpenFile(fmt.Sprintf("/dev/pts/%d", number), os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = program.Close() })
	term := &terminal{user: user, program: program}
	go func() {
		for b := make([]byte, 4096); ; {
			n, err := user.Read(b)
			if err != nil {
				return
			}
			term.mu.Lock()
			term.text.Write(b[:n])
			term.mu.Unlock()
		}
	}()
	return term
}

// shown is what was written since it was asked last.
func (x *terminal) shown() string {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.text.String()
}

func (x *terminal) resize(t *testing.T, rows, columns uint16) {
	t.Helper()
	if err := unix.IoctlSetWinsize(int(x.user.Fd()), unix.TIOCSWINSZ, &unix.Winsize{Row: rows, Col: columns}); err != nil {
		t.Fatal(err)
	}
}

// TestTopInATerminal: the page follows the window, ends with q or Ctrl-C, and leaves the terminal as it was.
func TestTopInATerminal(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "demo")
	mustWithoutTolerance(t, "init", "--dir", dir, "--f", "0", "--base-port", strconv.Itoa(freePorts(t, 2)))
	for _, key := range []string{"xq", "\x03"} {
		x := openTerminal(t)
		x.resize(t, 24, 100)
		before, err := unix.IoctlGetTermios(int(x.program.Fd()), unix.TCGETS)
		if err != nil {
			t.Fatal(err)
		}
		top := exec.Command(os.Args[0], "top", "--dir", dir)
		top.Env = append(os.Environ(), asPrime+"=1", "TERM=xterm")
		top.Stdin, top.Stdout, top.Stderr = x.program, x.program, x.program
		top.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
		p := proctest.Start(t, top)
		transporttest.Eventually(t, "the whole page", func() bool {
			return strings.Contains(x.shown(), "start it with prime run")
		})
		x.resize(t, 3, 100)
		transporttest.Eventually(t, "a page for a small window", func() bool {
			return strings.Contains(x.shown(), "enlarge the window")
		})
		if _, err := x.user.WriteString(key); err != nil {
			t.Fatal(err)
		}
		if p.WaitExit() != 0 {
			t.Errorf("%q ends it with %v:\n%q", key, top.ProcessState, x.shown())
		}
		after, err := unix.IoctlGetTermios(int(x.program.Fd()), unix.TCGETS)
		if err != nil || *after != *before {
			t.Errorf("the terminal was %+v and is %+v, %v", before, after, err)
		}
		transporttest.Eventually(t, "the former page", func() bool { return strings.HasSuffix(x.shown(), leavePage) })
	}
}
