package address

import (
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"

	"github.com/primebft/prime/internal/sys/vfs"
)

// By DNS rebinding, a web page makes its own name resolve to a server that only the browser's machine can reach, and
// then reads the responses. Only the Host header reveals this. All HTTP servers check it with these functions.

// reservedHosts are not in the public DNS. A container, such as one of Prometheus, reaches the loopback address of its
// machine under the last two with Docker Desktop and Podman.
var reservedHosts = []string{"localhost", "host.docker.internal", "host.containers.internal"}

// On Debian and Ubuntu, hostsFile has the machine's fully qualified name at machineAddress.
const hostsFile, machineAddress = "/etc/hosts", "127.0.1.1"

// HostName returns the host of a Host header or an address, without its port, brackets and final dot.
func HostName(hostPort string) string {
	host, _, err := net.SplitHostPort(hostPort)
	if err != nil {
		host = strings.Trim(hostPort, "[]")
	}
	return strings.TrimSuffix(host, ".")
}

// OwnHost reports whether a Host header names nothing that a web page's DNS server can control: an IP address,
// localhost or a name below it, this machine, or one of the server's own names or addresses.
func OwnHost(header string, own ...string) bool {
	host := HostName(header)
	matches := func(name string) bool { return strings.EqualFold(HostName(name), host) }
	reserved := slices.ContainsFunc(reservedHosts, matches) || strings.HasSuffix(strings.ToLower(host), ".localhost")
	if _, err := netip.ParseAddr(host); err == nil || host == "" || reserved {
		return true
	}
	machine, _ := os.Hostname() // empty if it is unknown
	return matches(machine) || slices.ContainsFunc(own, matches)
}

// Rebound reports whether a request without TLS has arrived at a loopback address under a foreign name. At other
// addresses, monitoring systems use names that the server cannot know.
func Rebound(local net.Addr, header string, own ...string) bool {
	tcp, ok := local.(*net.TCPAddr)
	if !ok || !tcp.IP.IsLoopback() || OwnHost(header, own...) {
		return false
	}
	return tcp.IP.String() != machineAddress || !OwnHost(header, machineNames()...)
}

// machineNames returns the names of machineAddress in hostsFile. DNS cannot tell them: a web page's server can resolve
// any name to that address, including one that begins with the machine's.
func machineNames() (names []string) {
	text, _ := vfs.ReadFile(hostsFile) // empty if it is unreadable
	for line := range strings.Lines(string(text)) {
		entry, _, _ := strings.Cut(line, "#")
		if fields := strings.Fields(entry); len(fields) > 0 && fields[0] == machineAddress {
			names = append(names, fields[1:]...)
		}
	}
	return names
}

// ReboundText is the response to a request for which Rebound is true. Its status is 421.
const ReboundText = "the Host header is not allowed on a loopback address, to prevent DNS rebinding; use localhost " +
	"or an IP address, also as the Host that a reverse proxy sends"
