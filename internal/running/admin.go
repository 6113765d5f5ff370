package running

import (
	"fmt"
	"log/slog"
	"net"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/primebft/prime"
	"github.com/primebft/prime/admin"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sys/address"
)

// adminPort is where operators are served. A port that somebody has chosen has to open, and is opened before the
// replica starts. Without the usual one the replica goes on: another program on this machine may have it.
type adminPort struct {
	usual    string // address to try when the replica has started; empty if another was chosen, or none
	chosen   string // the configured address, whose host name is valid in requests
	listener net.Listener
	server   *admin.Server
}

// listen opens the port if it was chosen, here or in cfg.
func (f Flags) listen(cfg *config.Config) (*adminPort, error) {
	if f.Admin != "" {
		cfg.Node.Admin.Listen = f.Admin
		for _, p := range config.Problems(cfg.Validate()) { // the rest has been read and checked
			p.File, p.Field = "", "--admin"
			return nil, p
		}
	}
	at := cfg.ListenAdmin()
	if at == "" || cfg.Node.Admin.Listen == "" {
		return &adminPort{usual: at}, nil
	}
	l, err := address.Listen(at)
	if err != nil {
		return nil, fmt.Errorf("cannot serve metrics and health at %s: %w; choose another port with admin.listen in "+
			"node.toml, or --admin", at, err)
	}
	return &adminPort{chosen: at, listener: l}, nil
}

// monitored is a replica with its application's metrics.
type monitored struct {
	*prime.Replica
	metrics []prometheus.Collector
}

// Metrics is called by admin.Handler.
func (m monitored) Metrics() []prometheus.Collector { return m.metrics }

// serve begins to answer.
func (p *adminPort) serve(r monitored, log *slog.Logger) {
	if p.usual != "" {
		l, err := address.Listen(p.usual)
		if err != nil {
			log.Warn("cannot serve metrics and health on the default port; choose another with admin.listen in node.toml",
				"why", err)
			return
		}
		p.listener = l
	}
	if p.listener != nil {
		log.Info("serving metrics and health", "at", "http://"+p.listener.Addr().String())
		p.server = admin.Serve(p.listener, r, log, p.chosen)
	}
}

// close ends it. That it was open is all that there is to give back.
func (p *adminPort) close() {
	switch {
	case p.server != nil:
		_ = p.server.Close()
	case p.listener != nil: // the replica did not start
		_ = p.listener.Close()
	}
}
