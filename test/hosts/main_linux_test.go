package hosts

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/primebft/prime/internal/lab/proctest"
)

// within is set in the environment of the process that runs the tests, inside the namespaces.
const within = "PRIME_HOSTS_WITHIN"

// scratch exists on every Linux. The tests see a file system of their own there, which goes with the
// namespaces.
const scratch = "/dev/shm"

// lacking says what this machine lacks or refuses; "" if the tests can run.
var lacking string

// TestMain runs the tests once more as the first process of new namespaces for users, processes, mounts and
// networks. When that process ends, or this one is killed, the kernel ends all that they started, and drops
// their networks and files.
func TestMain(m *testing.M) {
	if flag.Parse(); testing.Short() {
		os.Exit(m.Run()) // only long tests need the binary and the namespaces
	}
	if os.Getenv(within) != "" {
		if err := settle(); err != nil {
			lacking = err.Error()
			os.Exit(m.Run())
		}
		os.Exit(proctest.Main(m))
	}
	// This downloads the modules of prime, because the build inside the namespaces has no network.
	if out, err := exec.Command("go", "list", "-deps", proctest.Prime.Package).CombinedOutput(); err != nil {
		fmt.Fprintf(os.Stderr, "go list: %v\n%s", err, out)
		os.Exit(1)
	}
	err := enter()
	var exit *exec.ExitError
	if err != nil && !errors.As(err, &exit) {
		lacking = "this user may not make namespaces here: " + err.Error()
		os.Exit(m.Run())
	}
	if exit != nil {
		os.Exit(max(1, exit.ExitCode()))
	}
}

// enter runs this program with the same arguments in namespaces of its own, and waits for its end.
func enter() error {
	runtime.LockOSThread() // the kernel ends the process with the thread that started it
	c := exec.Command("/proc/self/exe", os.Args[1:]...)
	c.Env = append(os.Environ(), within+"=1", "TMPDIR="+scratch)
	c.Stdin, c.Stdout, c.Stderr = os.Stdin, os.Stdout, os.Stderr
	c.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags:  unix.CLONE_NEWUSER | unix.CLONE_NEWPID | unix.CLONE_NEWNS | unix.CLONE_NEWNET,
		UidMappings: []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Getuid(), Size: 1}},
		GidMappings: []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Getgid(), Size: 1}},
		Pdeathsig:   syscall.SIGKILL,
	}
	return c.Run()
}

// settle makes the place in which the tests keep their files, and looks for what they need.
func settle() error {
	if _, err := exec.LookPath("ip"); err != nil {
		return fmt.Errorf("the command ip is missing, which package iproute2 has: %w", err)
	}
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		return fmt.Errorf("mounts cannot be made private: %w", err)
	}
	if err := unix.Mount("tmpfs", scratch, "tmpfs", 0, "mode=1777"); err != nil {
		return fmt.Errorf("no file system can be mounted at %s: %w", scratch, err)
	}
	tun, err := os.OpenFile(tunFile, os.O_RDWR, 0)
	if err != nil {
		return fmt.Errorf("routers cannot be made: %w", err)
	}
	return tun.Close()
}
