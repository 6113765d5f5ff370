package main

import (
	"fmt"
	"log/slog"
	"net"
	"strconv"
)

// plainWarning is for ports that others can reach, and that have no TLS.
const plainWarning = "serving clients without TLS on a non-loopback address: an attacker on the network can read and " +
	"modify responses; listen on 127.0.0.1, or use prime-etcd serve --cert-file and --key-file"

// ports are those of a front.
type ports struct {
	clients []net.Listener
	urls    []string     // of these
	metrics net.Listener // nil: there is none
}

// listen opens all ports, or none.
func (c *serveCmd) listen(log *slog.Logger, secure bool) (*ports, error) {
	p, scheme := new(ports), "http://"
	if secure {
		scheme = "https://"
	}
	for _, address := range c.Listen {
		l, err := net.Listen("tcp", address)
		if err != nil {
			p.close()
			return nil, fmt.Errorf("cannot serve clients: %w; choose another address with --listen", err)
		}
		p.clients, p.urls = append(p.clients, l), append(p.urls, scheme+l.Addr().String())
		if !secure && !isLoopback(l.Addr().String()) {
			log.Warn(plainWarning, "at", address)
		}
	}
	if c.ListenMetrics != "" {
		var err error
		if p.metrics, err = net.Listen("tcp", c.ListenMetrics); err != nil {
			p.close()
			return nil, fmt.Errorf("cannot serve metrics: %w; choose another address with --listen-metrics", err)
		}
	}
	return p, nil
}

// close closes those that no server has closed.
func (p *ports) close() {
	for _, l := range append(p.clients, p.metrics) {
		if l != nil {
			_ = l.Close()
		}
	}
}

// checkAddress refuses what is no HOST:PORT, such as the URLs that etcd takes.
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
