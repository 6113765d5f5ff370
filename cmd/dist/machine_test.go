package main

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/primebft/prime/internal/lab/proctest"
	"github.com/primebft/prime/internal/lab/wait"
)

// machine is a Debian that runs with its own systemd.
type machine struct {
	t    *testing.T
	root string // its files, as this machine sees them
	init string // its first process
}

// boot installs a clean system in a folder, of the same release as this machine, and boots it.
func boot(t *testing.T) *machine {
	t.Helper()
	if os.Getuid() != 0 {
		t.Skip("a machine in namespaces needs root")
	}
	for _, program := range []string{"debootstrap", "unshare", "nsenter", "ip"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skip(program + " is not installed")
		}
	}
	m := &machine{t: t, root: filepath.Join(t.TempDir(), "root")}
	if system := os.Getenv("PRIME_DEBIAN"); system != "" { // a copy of a system that debootstrap has made
		m.here("cp", "-a", system, m.root)
	} else {
		name := m.here("sh", "-c", ". /etc/os-release && echo $VERSION_CODENAME") // whose keys are here
		m.here("debootstrap", "--variant=minbase", "--include=systemd,systemd-sysv", name, m.root)
	}
	// These want what only the machine around has.
	for _, unit := range []string{"sysctl", "remount-fs", "tmpfiles-setup-dev", "update-utmp", "random-seed", "udevd",
		"udev-trigger", "modules-load", "timesyncd"} {
		if err := os.Symlink("/dev/null", filepath.Join(m.root, "etc/systemd/system/systemd-"+unit+".service")); err != nil {
			t.Fatal(err)
		}
	}
	group := m.controlGroup()
	p := proctest.Start(t, exec.Command("testdata/boot.sh", m.root, group)) // its namespaces end with it
	children := fmt.Sprintf("/proc/%d/task/%[1]d/children", p.Cmd.Process.Pid)
	wait.Until(m.t, "systemd runs", func() bool {
		if !p.Running() {
			t.Skipf("no systemd can be booted here: %v\n%s", p.Cmd.ProcessState, p.Output())
		}
		text, _ := os.ReadFile(children)
		m.init = strings.TrimSpace(string(text))
		name, _ := os.ReadFile("/proc/" + m.init + "/comm")
		return m.init != "" && string(name) == "systemd\n"
	})
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(m.try("journalctl", "--no-pager", "--output=cat", "--lines=100"))
		}
	})
	wait.Until(m.t, "the machine is up", func() bool {
		return strings.Contains("running degraded", m.try("systemctl", "is-system-running"))
	})
	return m
}

// controlGroup is one that systemd may have for itself.
func (m *machine) controlGroup() string {
	top := "/sys/fs/cgroup"
	if _, err := os.Stat(top + "/unified"); err == nil {
		top += "/unified"
	}
	group, err := os.MkdirTemp(top, "prime-packaging-")
	if err != nil {
		m.t.Skipf("no control group can be made here: %v", err)
	}
	m.t.Cleanup(func() {
		wait.Until(m.t, "the control group is empty", func() bool {
			_ = exec.Command("find", group, "-depth", "-type", "d", "-exec", "rmdir", "{}", ";").Run()
			_, err := os.Stat(group)
			return os.IsNotExist(err)
		})
	})
	return group
}

// here runs a command on this machine.
func (m *machine) here(args ...string) string {
	m.t.Helper()
	text, err := exec.Command(args[0], args[1:]...).CombinedOutput()
	if err != nil {
		m.t.Fatalf("%s: %v\n%s", strings.Join(args, " "), err, text)
	}
	return strings.TrimSpace(string(text))
}

func (m *machine) inside(args []string) *exec.Cmd {
	return exec.Command("nsenter", append([]string{"-t", m.init, "-m", "-p", "-u", "-i", "-n", "-C", "--", "env", "-i",
		"PATH=/usr/sbin:/usr/bin:/sbin:/bin", "DEBIAN_FRONTEND=noninteractive"}, args...)...)
}

// run runs a command on the machine.
func (m *machine) run(args ...string) string {
	m.t.Helper()
	text, err := m.inside(args).CombinedOutput()
	if err != nil {
		m.t.Fatalf("%s: %v\n%s", strings.Join(args, " "), err, text)
	}
	return strings.TrimSpace(string(text))
}

// try is run for a command that may fail.
func (m *machine) try(args ...string) string {
	text, _ := m.inside(args).CombinedOutput()
	return strings.TrimSpace(string(text))
}

// show is a property of a replica's unit.
func (m *machine) show(replica, property string) string {
	m.t.Helper()
	return m.property("prime@"+replica, property)
}

// property is a property of any unit.
func (m *machine) property(unit, name string) string {
	m.t.Helper()
	return m.run("systemctl", "show", "-p", name, "--value", unit)
}

func (m *machine) restarts(replica string) int {
	m.t.Helper()
	n, err := strconv.Atoi(m.show(replica, "NRestarts"))
	if err != nil {
		m.t.Fatal(err)
	}
	return n
}

// status is what a replica says of itself; empty if it does not answer.
func (m *machine) status(replica string) (s struct {
	State, Version string
	Ordinal        uint64
}) {
	text := m.try("prime", "status", "--json", "--dir", "/var/lib/prime/"+replica)
	_ = json.NewDecoder(strings.NewReader(text)).Decode(&s) // an error message may follow
	return s
}

// works waits until replicas take part, and submits an update at each.
func (m *machine) works(replicas ...string) {
	m.t.Helper()
	for _, r := range replicas {
		wait.Until(m.t, r+" takes part", func() bool { return m.status(r).State == "running" })
		m.run("prime", "submit", "--dir", "/var/lib/prime/"+r, "open breaker 7")
	}
}
