package main

import (
	"fmt"
	"strings"

	"github.com/primebft/prime/internal/lab/wait"
)

// The units of the prime-etcd cluster. Its replicas are in /var/lib/prime/e1 to e4, beside those of the other cluster.
const frontendUnit = "prime-etcd-frontend@front1"

var etcdUnits = []string{"prime-etcd-replica@e1", "prime-etcd-replica@e2", "prime-etcd-replica@e3",
	"prime-etcd-replica@e4", frontendUnit}

// installsEtcd starts a frontend alone, and then its replicas. It returns when the frontend has served a put.
func (m *machine) installsEtcd() {
	m.t.Helper()
	m.run("prime-etcd", "init", "--dir", "/srv/e", "--base-port", "7200")
	for i := 1; i <= 4; i++ {
		m.run("mv", fmt.Sprint("/srv/e/r", i), fmt.Sprint("/var/lib/prime/e", i))
	}
	m.run("mv", "/srv/e/front1", "/var/lib/prime-etcd/front1")
	write(m.t, m.root+"/etc/prime-etcd/front1.env", "ETCD_LISTEN_CLIENT_URLS=http://127.0.0.1:2479\n", 0o600)
	m.run("systemctl", "enable", "--now", frontendUnit) // must not wait for the replicas
	m.run(append([]string{"systemctl", "enable", "--now"}, etcdUnits...)...)
	owners := m.run("stat", "-c", "%U %a", "/var/lib/prime/e1/replica.key", "/var/lib/prime-etcd/front1",
		"/var/lib/prime-etcd/front1/front.key")
	if owners != "prime 600\nprime-etcd 700\nprime-etcd 600" {
		m.t.Errorf("the replica's key, and the frontend's directory and key, are %s", owners)
	}
	wait.Until(m.t, "the frontend serves a put", func() bool {
		return strings.Contains(m.etcd("put", putGreeting), " 200 OK")
	})
	m.hasGreeting()
}

// etcd returns the frontend's HTTP response to a call of the KV service. The machine has no curl.
func (m *machine) etcd(call, body string) string {
	return m.try("bash", "-ec", `exec 3<>/dev/tcp/127.0.0.1/2479
		printf 'POST /v3/kv/%s HTTP/1.0\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n%s' "$1" ${#2} "$2" >&3
		cat <&3`, "bash", call, body)
}

func (m *machine) hasGreeting() {
	m.t.Helper()
	wait.Until(m.t, "the frontend has the key", func() bool {
		return strings.Contains(m.etcd("range", getGreeting), greeting)
	})
}

// supervisesEtcd checks that the units feed their watchdogs, stop cleanly, and restart a frontend that was killed.
func (m *machine) supervisesEtcd() {
	m.t.Helper()
	units := []string{etcdUnits[0], frontendUnit}
	fed := []string{m.property(units[0], "WatchdogTimestampMonotonic"), m.property(units[1], "WatchdogTimestampMonotonic")}
	for i, unit := range units {
		wait.Until(m.t, unit+" feeds its watchdog", func() bool {
			return m.property(unit, "WatchdogTimestampMonotonic") != fed[i]
		})
		m.stopsCleanly(unit)
		m.run("systemctl", "start", unit)
	}
	m.run("sh", "-c", "kill -KILL "+m.property(frontendUnit, "MainPID"))
	wait.Until(m.t, "the frontend is restarted", func() bool { return m.property(frontendUnit, "NRestarts") == "1" })
	m.hasGreeting()
}
