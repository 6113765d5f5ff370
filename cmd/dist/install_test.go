package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/primebft/prime/internal/lab/wait"
)

// made finds a file that make dist has written.
func made(t *testing.T, pattern string) string {
	t.Helper()
	dist := os.Getenv("PRIME_DIST")
	if dist == "" {
		t.Skip("PRIME_DIST is not set: make packages sets it")
	}
	found, err := filepath.Glob(filepath.Join(dist, pattern))
	if err != nil || len(found) != 1 {
		t.Fatalf("%s in %s: %v, %v", pattern, dist, found, err)
	}
	return found[0]
}

// TestDebian: the package is installed on a clean Debian, and a cluster lives on it as on a machine that is kept for
// years.
func TestDebian(t *testing.T) {
	deb := made(t, "prime_*_amd64.deb")
	m := boot(t)
	m.install(deb)
	m.runsProxy()
	m.runsClassic()
	m.startsAlone()
	m.works("r1", "r2", "r3", "r4")
	m.hangs()
	m.losesItsJournal()
	m.refusesSettings()
	m.installsEtcd()
	m.supervisesEtcd()
	m.upgrades(deb)
	m.removes(deb)
}

func (m *machine) install(deb string) {
	m.t.Helper()
	m.here("cp", deb, m.root+"/prime.deb")
	m.run("groupadd", "prime") // the package must use a group that exists, and create prime-etcd
	m.run("dpkg", "-i", "/prime.deb")
	if units := m.run("systemctl", "list-units", "--plain", "--no-legend", "prime*"); units != "" {
		m.t.Errorf("the package has started something: %s", units)
	}
	m.run("prime", "init", "--dir", "/srv/c", "--replicas-submit") // for works
	for _, r := range []string{"r1", "r2", "r3", "r4"} {
		m.run("mv", "/srv/c/"+r, "/var/lib/prime/"+r) // which root owns
	}
	// Only the watchdog is more impatient than on other machines.
	if err := os.MkdirAll(m.root+"/etc/systemd/system/prime@.service.d", 0o755); err != nil {
		m.t.Fatal(err)
	}
	impatient := "[Service]\nWatchdogSec=6s\nTimeoutAbortSec=2s\n"
	if err := os.WriteFile(m.root+"/etc/systemd/system/prime@.service.d/test.conf", []byte(impatient), 0o644); err != nil {
		m.t.Fatal(err)
	}
	m.run("systemctl", "daemon-reload")
}

// startsAlone: a machine whose replica finds no other is up all the same, and its watchdog watches.
func (m *machine) startsAlone() {
	m.t.Helper()
	m.run("systemctl", "enable", "--now", "prime@r1")
	if state := m.show("r1", "ActiveState"); state != "active" {
		m.t.Errorf("r1 is %s without the others", state)
	}
	owners := m.run("stat", "-c", "%U %a", "/var/lib/prime/r1", "/var/lib/prime/r1/replica.key")
	if owners != "prime 700\nprime 600" {
		m.t.Errorf("the folder of r1 and its key are %s", owners)
	}
	m.run("systemctl", "enable", "--now", "prime@r2", "prime@r3", "prime@r4")
}

// hangs: the watchdog ends a replica that hangs, and it comes back.
func (m *machine) hangs() {
	m.t.Helper()
	m.run("sh", "-c", "kill -STOP "+m.show("r1", "MainPID"))
	wait.Until(m.t, "r1 is started again", func() bool { return m.restarts("r1") > 0 })
	m.works("r1")
}

// losesItsJournal: replicas go on when the journal is restarted, and when it is gone for a while.
func (m *machine) losesItsJournal() {
	m.t.Helper()
	before := m.show("r2", "MainPID") + m.show("r3", "MainPID")
	m.run("systemctl", "restart", "systemd-journald")
	m.run("systemctl", "restart", "prime@r4") // which the others log
	m.works("r4")
	if log := m.run("journalctl", "--no-pager", "-u", "prime@r4"); !strings.Contains(log, "ready") {
		m.t.Errorf("r4 has logged nothing since the journal was restarted:\n%s", log)
	}
	m.run("systemctl", "stop", "systemd-journald.socket", "systemd-journald-dev-log.socket",
		"systemd-journald-audit.socket", "systemd-journald")
	m.run("systemctl", "start", "systemd-journald")
	m.run("systemctl", "restart", "prime@r4")
	m.works("r2", "r3", "r4")
	if after := m.show("r2", "MainPID") + m.show("r3", "MainPID"); after != before {
		m.t.Errorf("r2 and r3 did not outlive the journal: processes %s, now %s", before, after)
	}
}

// refusesSettings: a replica whose configuration is refused says so at once, and is not started again and again.
func (m *machine) refusesSettings() {
	m.t.Helper()
	m.run("systemctl", "stop", "prime@r4")
	m.run("cp", "-p", "/var/lib/prime/r4/node.toml", "/srv/node.toml")
	m.run("sh", "-c", "echo 'no such setting' >> /var/lib/prime/r4/node.toml")
	if text, err := m.inside([]string{"systemctl", "start", "prime@r4"}).CombinedOutput(); err == nil {
		m.t.Errorf("r4 started with a broken node.toml: %s", text)
	}
	if code, state := m.show("r4", "ExecMainStatus"), m.show("r4", "ActiveState"); code != "2" || state != "failed" {
		m.t.Errorf("r4 is %s with exit code %s", state, code)
	}
	m.run("cp", "-p", "/srv/node.toml", "/var/lib/prime/r4/node.toml")
	m.run("systemctl", "start", "prime@r4")
	m.works("r4")
}

// upgrades: a newer package restarts no replica, and says what to type.
func (m *machine) upgrades(deb string) {
	m.t.Helper()
	work := m.t.TempDir()
	m.here("dpkg-deb", "--raw-extract", deb, work+"/new")
	m.here("sed", "-i", "s/^Version: .*/Version: 1:99.0.0-1/", work+"/new/DEBIAN/control")
	m.here("dpkg-deb", "-Znone", "--build", work+"/new", m.root+"/new.deb")
	before := map[string]string{}
	for _, unit := range []string{"prime@r1", etcdUnits[0], frontendUnit} {
		before[unit] = m.property(unit, "MainPID")
	}
	said := m.run("dpkg", "-i", "/new.deb")
	for unit, process := range before {
		if after := m.property(unit, "MainPID"); after != process {
			m.t.Errorf("the upgrade restarted %s: process %s, now %s", unit, process, after)
		}
		if !strings.Contains(said+"\n", "\n  systemctl restart "+unit+".service\n") {
			m.t.Errorf("the upgrade does not say how to restart %s:\n%s", unit, said)
		}
	}
	m.run("systemctl", "restart", "prime@r1")
	m.works("r1")
}

// removes: what replicas have outlives their program.
func (m *machine) removes(deb string) {
	m.t.Helper()
	ordinal := m.status("r1").Ordinal
	m.run("dpkg", "-r", "prime")
	if running := m.run("systemctl", "list-units", "--plain", "--no-legend", "--state=active", "prime*"); running != "" {
		m.t.Errorf("these run without their program:\n%s", running)
	}
	files := m.run("sh", "-c", "cd /var/lib/prime && find . -type f -exec sha256sum {} + | sort")
	m.run("dpkg", "--purge", "prime")
	if now := m.run("sh", "-c", "cd /var/lib/prime && find . -type f -exec sha256sum {} + | sort"); now != files ||
		!strings.Contains(now, "./r1/replica.key") {
		m.t.Errorf("removing the package changed the data: before\n%s\nnow\n%s", files, now)
	}
	if links := m.run("find", "/etc/systemd/system", "-type", "l", "-name", "prime*"); links != "" {
		m.t.Errorf("these units are still enabled:\n%s", links)
	}
	m.here("cp", deb, m.root+"/prime.deb")
	m.run("dpkg", "-i", "/prime.deb")
	m.run(append([]string{"systemctl", "enable", "--now"}, etcdUnits...)...)
	m.hasGreeting()
	m.run("systemctl", "enable", "--now", "prime@r1", "prime@r2", "prime@r3", "prime@r4")
	m.works("r1", "r2", "r3", "r4")
	if now := m.status("r1").Ordinal; now <= ordinal {
		m.t.Errorf("r1 is at ordinal %d, and was at %d before the package was removed", now, ordinal)
	}
}
