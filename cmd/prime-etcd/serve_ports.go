package main

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"go.etcd.io/etcd/client/pkg/v3/transport"

	"github.com/primebft/prime/cmd/prime-etcd/internal/oneport"
	"github.com/primebft/prime/internal/sys/address"
	"github.com/primebft/prime/internal/sys/unixsock"
)

// plainWarning is for ports that others can reach, and that have no TLS.
const plainWarning = "serving clients without TLS on a non-loopback address: an attacker on the network can read and " +
	"modify responses; listen on 127.0.0.1, or use prime-etcd serve --cert-file and --key-file"

// defaultListen is where a frontend serves clients if no flag names an address.
const defaultListen = "127.0.0.1:2379"

// unauthenticatedFlag is shared by serve and local.
type unauthenticatedFlag struct {
	AllowUnauthenticated bool `name:"allow-unauthenticated-clients" help:"Give anyone who reaches a non-loopback address full access while authentication is disabled."`
}

// listenFlags say where a frontend listens.
type listenFlags struct {
	unauthenticatedFlag
	Listen        []string `placeholder:"HOST:PORT" help:"Address to listen on for etcd clients, with TLS if there is a certificate. Default: 127.0.0.1:2379."`
	ClientURLs    []string `name:"listen-client-urls" placeholder:"URL" help:"Listen for clients at these http, https, unix or unixs URLs, instead of --listen."`
	HTTPURLs      []string `name:"listen-client-http-urls" placeholder:"URL" help:"Serve HTTP at these URLs, and only gRPC at the other client addresses."`
	ListenMetrics string   `placeholder:"HOST:PORT" help:"Also serve /metrics, /health, /livez and /readyz at this address, without TLS."`
	MetricsURLs   []string `name:"listen-metrics-urls" placeholder:"URL" help:"Also serve /metrics, /health, /livez and /readyz at these URLs."`
	Advertise     []string `name:"advertise-client-urls" placeholder:"URL" help:"Client URLs to advertise for this frontend. Default: the listen addresses."`
	ReusePort     bool     `name:"socket-reuse-port" help:"Set SO_REUSEPORT on listeners."`
	ReuseAddress  bool     `name:"socket-reuse-address" help:"Set SO_REUSEADDR on listeners."`
}

// endpoint is an address that a frontend listens on. One for metrics has neither GRPC nor HTTP set.
type endpoint struct {
	flag             string // that named it
	network, address string
	oneport.Port
	listener net.Listener // once it is open
}

func (e endpoint) forClients() bool { return e.GRPC || e.HTTP }

// hasExtras reports whether a URL has parts that mean nothing to a server.
func hasExtras(u *url.URL) bool { return u.User != nil || u.RawQuery != "" || u.Fragment != "" }

// parseURL reads a URL in one of etcd's four schemes.
func parseURL(flag, text string) (endpoint, error) {
	e := endpoint{flag: flag}
	if u, err := url.Parse(text); err == nil && !hasExtras(u) {
		e.TLS = u.Scheme == "https" || u.Scheme == "unixs"
		e.Plain = !e.TLS
		switch u.Scheme {
		case "http", "https":
			if checkAddress(flag, u.Host) == nil && (u.Path == "" || u.Path == "/") {
				e.network, e.address = "tcp", u.Host
			}
		case "unix", "unixs":
			e.network, e.address = "unix", u.Opaque+u.Host+u.Path
		}
	}
	if e.address == "" {
		return e, usage("%s %q: must be a URL such as https://192.0.2.7:2379 or unix:///run/etcd.sock", flag, text)
	}
	return e, nil
}

// endpoints checks the flags, and returns the addresses to listen on. secure says whether there is a certificate.
func (f listenFlags) endpoints(secure bool) (all []endpoint, err error) {
	var p problems
	if len(f.Listen) > 0 && len(f.ClientURLs) > 0 {
		p.add("--listen, --listen-client-urls: specify only one of them")
	}
	clients := oneport.Port{GRPC: true, HTTP: len(f.HTTPURLs) == 0, TLS: secure, Plain: !secure}
	if len(f.Listen) == 0 && len(trimmed(f.ClientURLs)) == 0 {
		f.Listen = []string{defaultListen}
	}
	for _, address := range f.Listen {
		all = append(all, endpoint{flag: "--listen", network: "tcp", address: address, Port: clients})
	}
	if f.ListenMetrics != "" {
		all = append(all, endpoint{flag: "--listen-metrics", network: "tcp", address: f.ListenMetrics,
			Port: oneport.Port{Plain: true}})
	}
	for _, e := range all {
		p = append(p, checkAddress(e.flag, e.address))
	}
	for _, list := range []struct {
		flag       string
		urls       []string
		grpc, http bool
	}{{"--listen-client-urls", f.ClientURLs, true, clients.HTTP}, {"--listen-client-http-urls", f.HTTPURLs, false, true},
		{"--listen-metrics-urls", f.MetricsURLs, false, false}} {
		for _, text := range trimmed(list.urls) {
			e, err := parseURL(list.flag, text)
			if err != nil {
				p = append(p, err)
			} else if e.TLS && !secure {
				p.add("%s %s: TLS requires --cert-file and --key-file", list.flag, text)
			}
			e.GRPC, e.HTTP = list.grpc, list.http
			all = merge(all, e)
		}
	}
	for _, text := range trimmed(f.Advertise) {
		if u, err := url.Parse(text); err == nil && (u.Scheme == "http" || u.Scheme == "https") && u.Port() != "" {
			continue // it may have a path
		}
		if _, err := parseURL("--advertise-client-urls", text); err != nil {
			p = append(p, err)
		}
	}
	return all, p.err()
}

// merge adds an endpoint. As in etcd, a client address that is listed with and without TLS accepts both.
func merge(all []endpoint, e endpoint) []endpoint {
	i := slices.IndexFunc(all, func(o endpoint) bool { return o.flag == e.flag && o.address == e.address })
	if i < 0 || !e.forClients() || strings.HasSuffix(e.address, ":0") {
		return append(all, e)
	}
	all[i].Plain, all[i].TLS = all[i].Plain || e.Plain, all[i].TLS || e.TLS
	return all
}

// ports are the open endpoints of a frontend.
type ports []endpoint

// listen opens all endpoints, or none.
func (f listenFlags) listen(log *slog.Logger, all []endpoint) (p ports, err error) {
	for _, e := range all {
		if e.listener, err = f.bind(e, all...); err != nil {
			p.close()
			what := "metrics"
			if e.forClients() {
				what = "clients"
			}
			return nil, fmt.Errorf("cannot serve %s: %w; choose another address with %s", what, err, e.flag)
		}
		p = append(p, e)
		if e.forClients() && e.Plain && e.network == "tcp" && !isLoopback(e.listener.Addr().String()) {
			log.Warn(plainWarning, "at", e.address)
		}
	}
	return p, nil
}

// bind opens an endpoint. Of the addresses of a host name, it leaves out those that another endpoint specifies.
func (f listenFlags) bind(e endpoint, all ...endpoint) (net.Listener, error) {
	if e.network == "unix" {
		if strings.HasPrefix(e.address, "@") {
			return nil, fmt.Errorf("any user could bind the abstract socket %s", e.address)
		}
		if err := unixsock.CheckDirectory(filepath.Dir(e.address), ""); err != nil {
			return nil, err
		}
		removeStaleSocket(e.address)
		return net.Listen(e.network, e.address)
	}
	listeners, err := address.ListenAll(e.address, func(network, at string) (net.Listener, error) {
		specifies := func(o endpoint) bool { return address.Same(o.address) == address.Same(at) }
		switch {
		case !specifies(e) && !strings.HasSuffix(at, ":0") && slices.ContainsFunc(all, specifies):
			return nil, fmt.Errorf("%s is specified twice: %w", at, syscall.EADDRNOTAVAIL)
		case f.ReusePort || f.ReuseAddress:
			return transport.NewListenerWithOpts(at, "http", transport.WithSkipTLSInfoCheck(true),
				transport.WithSocketOpts(&transport.SocketOpts{ReusePort: f.ReusePort, ReuseAddress: f.ReuseAddress}))
		}
		return net.Listen(network, at)
	})
	if err != nil {
		return nil, err
	}
	return address.Join(listeners), nil
}

// removeStaleSocket removes the socket of a process that was killed. It keeps other files, and a socket in use.
func removeStaleSocket(path string) {
	if info, err := os.Lstat(path); err != nil || info.Mode().Type() != fs.ModeSocket {
		return
	}
	if c, err := net.Dial("unix", path); err == nil {
		_ = c.Close()
	} else if errors.Is(err, syscall.ECONNREFUSED) {
		_ = os.Remove(path) // listening reports a failure
	}
}

// close closes those that no server has closed.
func (p ports) close() {
	for _, e := range p {
		_ = e.listener.Close()
	}
}

// exposed reports whether other machines can connect as clients without a certificate. verifies says whether TLS
// requires one.
func (p ports) exposed(verifies bool) bool {
	return slices.ContainsFunc(p, func(e endpoint) bool {
		return e.forClients() && (e.Plain || !verifies) && e.network == "tcp" && !isLoopback(e.listener.Addr().String())
	})
}

// ownNames returns the hosts in the client addresses and in the advertised URLs.
func (p ports) ownNames(advertised []string) (names []string) {
	for _, e := range p {
		if host, _, err := net.SplitHostPort(e.address); err == nil && e.network == "tcp" {
			names = append(names, host)
		}
	}
	for _, text := range advertised {
		if u, err := url.Parse(text); err == nil && !isSocketURL(text) {
			names = append(names, u.Hostname())
		}
	}
	return names
}

// urls returns the URLs at which gRPC is served.
func (p ports) urls() (urls []string) {
	for _, e := range p {
		scheme := "http"
		if e.network == "unix" {
			scheme = "unix"
		}
		if e.TLS {
			scheme += "s"
		}
		if e.GRPC {
			urls = append(urls, scheme+"://"+e.listener.Addr().String())
		}
	}
	return urls
}

// checkAddress refuses an address that is not HOST:PORT, such as a URL.
func checkAddress(flag, address string) error {
	_, port, err := net.SplitHostPort(address)
	if err == nil {
		_, err = strconv.ParseUint(port, 10, 16)
	}
	if err != nil {
		return usage("%s %q: specify HOST:PORT without http:// or https://, such as 127.0.0.1:2379", flag, address)
	}
	return nil
}

// isLoopback reports whether only this machine reaches a HOST:PORT.
func isLoopback(address string) bool {
	host, _, _ := net.SplitHostPort(address)
	return host == "localhost" || net.ParseIP(host).IsLoopback()
}
