package newcluster

import (
	"fmt"
	"io"
	"net"
	"slices"
	"strings"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sys/address"
)

// Warn prints the reasons why a new cluster does not tolerate a compromised machine. A cluster on loopback addresses is
// meant to run on one machine, unless hostsListed says that the operator listed a host for each replica.
func Warn(to io.Writer, c config.Cluster, hostsListed bool) {
	if c.F == 0 {
		fmt.Fprintln(to, "warning: with f = 0, one compromised replica can forge data; "+
			"use at least four replicas and --f 1 to tolerate one")
	}
	remote := func(r config.Replica) bool { return !address.Loopback(r.PeerAddress) }
	if !hostsListed && !slices.ContainsFunc(c.Replicas, remote) {
		return
	}
	var hosts []string
	replicas := map[string][]string{}
	for _, r := range c.Replicas {
		host, _, _ := net.SplitHostPort(address.Same(r.PeerAddress))
		if !remote(r) {
			host = "localhost"
		}
		if replicas[host] = append(replicas[host], fmt.Sprintf("r%d", r.ID)); len(replicas[host]) == 2 {
			hosts = append(hosts, host)
		}
	}
	for _, host := range hosts {
		fmt.Fprintf(to, "warning: %s are on the same host, %s: its failure or compromise counts as %d faulty replicas, "+
			"and f is %d; give each replica its own machine\n",
			strings.Join(replicas[host], ", "), host, len(replicas[host]), c.F)
	}
}
