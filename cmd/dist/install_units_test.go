package main

import (
	"strings"

	"github.com/primebft/prime/internal/lab/wait"
)

const (
	proxyUnit   = "prime-proxy@web"
	proxySocket = "/run/prime-proxy/web/proxy.sock"
	proxyAdmin  = "127.0.0.1:8300"
)

// runsProxy installs the proxy's unit as the manual does, for a cluster of one replica.
func (m *machine) runsProxy() {
	m.t.Helper()
	m.run("prime", "init", "--dir", "/srv/p", "--f", "0", "--k", "0", "--base-port", "7400")
	m.run("mv", "/srv/p/r1", "/var/lib/prime/p1")
	m.run("useradd", "--system", "web")
	m.run("cp", documents+"/examples/proxy/prime-proxy@.service", "/etc/systemd/system")
	m.run("install", "-D", "-o", "web", "-m", "600", "-t", "/var/lib/prime-proxy/web", "/srv/p/cluster.toml",
		"/srv/p/client.key")
	m.run("systemctl", "enable", "--now", proxyUnit) // must not wait for the replica
	m.wantHTTP("503", "web", proxySocket, "GET /readyz")
	m.run("systemctl", "start", "prime@p1")
	wait.Until(m.t, "the proxy serves an update", func() bool {
		return strings.HasPrefix(m.http("web", proxySocket, "POST /v1/updates"), "HTTP/1.0 200")
	})

	m.run("mount", "--bind", "/run/prime-proxy/web", "/mnt") // as a container does
	write(m.t, m.root+"/etc/systemd/system/"+proxyUnit+".service.d/override.conf",
		"[Service]\nEnvironment=OPTIONS=--admin="+proxyAdmin+"\n", 0o644)
	m.run("systemctl", "daemon-reload")
	m.stopsCleanly(proxyUnit)
	m.run("systemctl", "start", proxyUnit)
	m.wantHTTP("200", "web", "/mnt/proxy.sock", "POST /v1/updates")
	m.run("umount", "/mnt")

	m.wantHTTP("200", "nobody", proxyAdmin, "GET /readyz")
	m.wantHTTP("200", "nobody", proxyAdmin, "GET /metrics")
	m.wantHTTP("404", "nobody", proxyAdmin, "POST /v1/updates")
	m.run("chmod", "666", proxySocket)
	if response := m.http("nobody", proxySocket, "GET /readyz"); strings.Contains(response, "HTTP/") {
		m.t.Errorf("the socket has admitted another user:\n%s", response)
	}
	wait.Until(m.t, "the proxy logs the refusal", func() bool {
		return strings.Contains(m.try("journalctl", "--no-pager", "-u", proxyUnit), "admits only its owner")
	})
	m.stopsCleanly(proxyUnit, "prime@p1")
	m.run("systemctl", "disable", proxyUnit)
}

// http sends a request without a body to a Unix socket or a TCP address. The machine has Perl, but no curl.
func (m *machine) http(user, address, request string) string {
	return m.try("runuser", "-u", user, "--", "perl", "-MIO::Socket", "-e", `($to, $request) = @ARGV;
		$s = ($to =~ m{^/} ? IO::Socket::UNIX->new($to) : IO::Socket::INET->new($to)) or die "$to: $!";
		print $s "$request HTTP/1.0\r\nContent-Length: 0\r\n\r\n";
		print <$s>`, address, request)
}

func (m *machine) wantHTTP(status, user, address, request string) {
	m.t.Helper()
	if response := m.http(user, address, request); !strings.HasPrefix(response, "HTTP/1.0 "+status) {
		m.t.Errorf("%s at %s: want status %s, got\n%s", request, address, status, response)
	}
}

// runsClassic installs four servers as the manual does. It stops them again, because installsEtcd uses their ports.
func (m *machine) runsClassic() {
	m.t.Helper()
	const programs, dir = libraryDir + "/classic", "/var/lib/prime/classic"
	m.run("sh", "-ec", `cp -a "$1" /srv/classic; cd /srv/classic; ./gen_keys
		mkdir -p "$2"; for i in 1 2 3 4; do cp -a cluster/server$i/. "$2"; done; cp keys/private_client_32.key "$2/keys"
		chown -R prime: "$2"`, "sh", programs, dir)
	servers := []string{"prime-classic@1", "prime-classic@2", "prime-classic@3", "prime-classic@4"}
	for _, unit := range servers {
		m.run("systemctl", "enable", "--now", unit) // must not wait for the other servers
	}
	fed := m.property(servers[0], "WatchdogTimestampMonotonic")
	text := m.run("runuser", "-u", "prime", "--", "env", "-C", dir, programs+"/client", "-i", "1", "-s", "1", "-c", "5")
	if !strings.Contains(text, "5 updates answered") {
		m.t.Errorf("the client printed\n%s", text)
	}
	wait.Until(m.t, servers[0]+" feeds its watchdog", func() bool {
		return m.property(servers[0], "WatchdogTimestampMonotonic") != fed
	})
	m.stopsCleanly(servers...)
}

// stopsCleanly stops units, which must have run without a restart.
func (m *machine) stopsCleanly(units ...string) {
	m.t.Helper()
	for _, unit := range units {
		restarts := m.property(unit, "NRestarts")
		m.run("systemctl", "stop", unit)
		if result := m.property(unit, "Result"); result != "success" || restarts != "0" {
			m.t.Errorf("%s stopped with the result %s, after %s restarts", unit, result, restarts)
		}
	}
}
