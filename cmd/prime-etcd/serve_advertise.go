package main

import (
	"log/slog"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/primebft/prime/config"
)

// advertised returns the URLs for the member list: the given ones, or else the listening ones. It replaces a wildcard
// address, which would lead each client to its own machine, with the result of host.
func advertised(log *slog.Logger, given, listening []string, host func() string) (urls []string) {
	if urls = trimmed(given); len(urls) == 0 {
		// Clients on other machines cannot use local URLs, and many clients cannot use sockets.
		for _, unwanted := range []func(string) bool{isLocalURL, isSocketURL} {
			if urls = slices.DeleteFunc(slices.Clone(listening), unwanted); len(urls) > 0 {
				break
			}
		}
		if len(urls) == 0 {
			urls = slices.Clone(listening)
		}
	}
	for i, text := range urls {
		u, err := url.Parse(text)
		if err != nil || isLocalURL(text) || u.Hostname() != "" && !net.ParseIP(u.Hostname()).IsUnspecified() {
			continue
		}
		u.Host = net.JoinHostPort(host(), u.Port())
		urls[i] = u.String()
		log.Warn("a wildcard address cannot be advertised; if clients cannot reach the URL that replaces it, set "+
			"--advertise-client-urls", "wildcard", text, "url", urls[i])
	}
	return urls
}

func isSocketURL(text string) bool { return strings.HasPrefix(text, "unix") }

// isLocalURL reports whether a URL is that of a Unix socket or of a loopback address.
func isLocalURL(text string) bool {
	e, _ := parseURL("", text)
	return isSocketURL(text) || isLoopback(e.address)
}

// ownAddress returns this machine's address on its route to the replicas. Without such a route it returns the first
// address that other machines may reach, or else the loopback address.
func ownAddress(c config.Cluster) string {
	for _, r := range c.Replicas {
		to, err := netip.ParseAddrPort(r.PeerAddress)
		if err != nil || to.Addr().IsLoopback() {
			continue
		}
		if route, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(to)); err == nil { // this sends nothing
			defer route.Close()
			return route.LocalAddr().(*net.UDPAddr).IP.String()
		}
	}
	addresses, _ := net.InterfaceAddrs() // a sandbox may hide them
	for _, a := range addresses {
		if n, ok := a.(*net.IPNet); ok && n.IP.IsGlobalUnicast() {
			return n.IP.String()
		}
	}
	return "127.0.0.1"
}
