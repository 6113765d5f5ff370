package running

import (
	"fmt"
	"log/slog"
	"net"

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

// keepListening prepares the port for a run of the replica. It stays open between runs, unless its address changes.
func (c *runner) keepListening(cfg *config.Config) (err error) {
	if c.Admin != "" {
		cfg.Node.Admin.Listen = c.Admin
		for _, p := range config.Problems(cfg.Validate()) { // the rest has been read and checked
			p.File, p.Field = "", "--admin"
			return p
		}
	}
	if c.port != nil && c.port.listener != nil && c.portAddress == cfg.ListenAdmin() {
		return nil
	}
	if c.port != nil {
		c.port.close()
	}
	c.portAddress = cfg.ListenAdmin()
	c.port, err = listen(cfg)
	return err
}

// listen opens the port if it was chosen.
func listen(cfg *config.Config) (*adminPort, error) {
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

// serve begins to answer, unless it does so already.
func (p *adminPort) serve(r admin.Replica, log *slog.Logger) {
	if p.server != nil {
		return
	}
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
