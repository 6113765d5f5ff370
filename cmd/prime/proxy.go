package main

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/cmd/internal/commandline"
	"github.com/primebft/prime/cmd/prime/internal/proxy"
	"github.com/primebft/prime/internal/ops/clusterdir"
	"github.com/primebft/prime/internal/running"
)

// proxyCmd is prime proxy.
type proxyCmd struct {
	Dir string `required:"" placeholder:"DIR" help:"Directory with a copy of the cluster's cluster.toml."`
	Key string `placeholder:"FILE" help:"Private key of a client. Default: DIR/client.key."`
	proxy.Endpoint
	Receipts bool `help:"Have the replicas sign all results, so that callers can ask for receipts."`

	Home int `placeholder:"ID" help:"Preferred replica for updates. Default: chosen by the key."`

	StartWait time.Duration `default:"30s" help:"Time from the start in which requests wait for a connection. 0: none."`
}

// Help is shown below the flags.
func (*proxyCmd) Help() string {
	return `Serves updates, queries and receipts over HTTP, and returns only results on which f+1 replicas agree. Every
caller acts with the proxy's key, so run it beside the caller, and never on a replica's machine. It prints the line
"ready" on standard error when it has connected. See docs/develop/other-languages.md.

If the application answers each caller differently (QueryFrom, module sqlite), every client may query. Only other
applications require a reader's key for queries. A reader can also download all data.

Example:
  prime proxy --dir demo --socket proxy.sock &
  curl --unix-socket proxy.sock --data-binary hello http://localhost/v1/updates`
}

// Run serves until a signal arrives, or the cluster refuses the key.
func (c *proxyCmd) Run(on *commandline.Invocation) error {
	if c.StartWait < 0 {
		return commandline.UsageError(fmt.Errorf("--start-wait=%v is negative; use 0 for no wait", c.StartWait))
	}
	key := clusterdir.ClientKey(c.Key, c.Dir)
	if key == "" {
		return missingKey(c.Dir, "client")
	}
	cfg, err := client.Load(clusterdir.File(c.Dir), key)
	if err != nil {
		return err
	}
	running.CollectLessOften(on)
	return running.Unattended(on, func(on *commandline.Invocation, _ func() []prime.Trouble) error {
		c.Log = on.Log
		if cfg.Home, err = c.homeIn(&cfg, on.Log); err != nil {
			return err
		}
		listener, token, err := c.Open()
		if err != nil {
			return err
		}
		defer listener.Close()
		cfg.Log, cfg.Receipts = on.Log, c.Receipts
		p, err := proxy.New(cfg, token, c.StartWait)
		if err != nil {
			return err
		}
		defer p.Close()
		admin, err := c.OpenAdmin() // last, so that a probe of this port shows that callers can connect
		if err != nil {
			return err
		}
		if admin != nil {
			stop := p.ServeAdmin(admin, on.Log, c.Admin)
			defer stop()
			on.Log.Info("serving metrics and readiness", "at", "http://"+admin.Addr().String())
		}
		return serveProxy(globalsOf(on), p, listener)
	})
}

// homeIn returns the value of client.Config.Home. The proxy keeps its cluster.toml current, so after the first epoch an
// unknown ID may be that of a removed replica. That must not keep a service from restarting.
func (c *proxyCmd) homeIn(cfg *client.Config, log *slog.Logger) (int, error) {
	n := len(cfg.Replicas)
	if c.Home >= 0 && c.Home <= n {
		return c.Home, nil
	}
	err := fmt.Errorf("--home=%d is not a replica in %s; use an ID from 1 to %d", c.Home, clusterdir.File(c.Dir), n)
	if c.Home < 0 || cfg.Epoch <= 1 {
		return 0, commandline.UsageError(err)
	}
	log.Warn("choosing the home replica by the key", "error", err)
	return 0, nil
}

// serveProxy accepts requests at once, and connects to the replicas meanwhile.
func serveProxy(g *globals, p *proxy.Proxy, listener net.Listener) error {
	ctx, stop := context.WithCancel(g.ctx)
	defer stop()
	served := make(chan error, 1)
	go func() {
		served <- p.Serve(ctx, listener, g.log)
		stop()
	}()
	g.log.Info("serving the HTTP API", "at", listener.Addr())
	running.NewSupervisor(g.log).Tell("READY=1")
	err := connectProxy(ctx, g, p)
	if err != nil {
		stop()
	}
	return cmp.Or(err, <-served)
}

// connectProxy tries until the replicas admit or reject the proxy, or the context ends.
func connectProxy(ctx context.Context, g *globals, p *proxy.Proxy) error {
	for {
		attempt, cancel := context.WithTimeout(ctx, time.Minute)
		err := p.Connect(attempt)
		timedOut := attempt.Err() != nil
		cancel()
		switch {
		case ctx.Err() != nil:
			return nil
		case err == nil:
			fmt.Fprintln(g.err, "ready")
			return nil
		case !timedOut:
			return err
		}
		g.log.Warn("still waiting for the replicas", "error", err)
	}
}
