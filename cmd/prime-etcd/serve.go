package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/crypto/bcrypt"

	"github.com/primebft/prime"
	"github.com/primebft/prime/cmd/internal/commandline"
	"github.com/primebft/prime/cmd/internal/running"
	"github.com/primebft/prime/cmd/prime-etcd/internal/front"
	"github.com/primebft/prime/cmd/prime-etcd/internal/verified"
	"github.com/primebft/prime/follow"
)

// serveCmd is prime-etcd serve.
type serveCmd struct {
	frontFlag
	Listen        []string `default:"127.0.0.1:2379" placeholder:"HOST:PORT" help:"Address to listen on for etcd clients. Default: 127.0.0.1:2379."`
	ListenMetrics string   `placeholder:"HOST:PORT" help:"Also serve /metrics, /health, /livez and /readyz at this address, without TLS, even while catching up."`
	Advertise     []string `name:"advertise-client-urls" placeholder:"URL" help:"Client URLs to advertise for this frontend. Default: the listen addresses."`
	Name          string   `help:"Name of the frontend in the member list. Default: the name of its directory."`
	tlsFlags
	apiFlags
	Progress   time.Duration `name:"watch-progress-notify-interval" default:"10m" help:"Interval between progress notifications to watches that request them."`
	TokenTTL   uint32        `name:"auth-token-ttl" default:"300" help:"Seconds for which an authentication token stays valid after its last use."`
	BcryptCost int           `default:"10" help:"bcrypt cost for new passwords, from 4 to 31."`
	commandline.Profiling
}

// Help is shown below the flags.
func (*serveCmd) Help() string {
	return `A frontend keeps a copy of the store, built only from data that f+1 replicas attest to. Its clients trust
it, so run it on their machine and not on a replica's. It fetches the store at each start, prints the line "ready"
on standard error when it has caught up, and runs until SIGINT or SIGTERM. It follows reconfigurations, and starts
over if the cluster discards state that the frontend has already applied.

Example:
  prime-etcd serve --dir demo/front1
  prime-etcd serve --dir demo/front1 --cert-file front.crt --key-file front.pem --trusted-ca-file ca.crt`
}

// Run serves.
func (c *serveCmd) Run(on *commandline.Invocation) error {
	if err := c.check(); err != nil {
		return err
	}
	compaction, err := c.compaction()
	if err != nil {
		return err
	}
	return running.Unattended(on, func(on *commandline.Invocation, _ func() []prime.Trouble) error {
		o := front.Options{Name: c.name(), ClientCertAuth: c.ClientCertAuth, ProgressInterval: c.Progress,
			TokenTTL: time.Duration(c.TokenTTL) * time.Second, BcryptCost: c.BcryptCost, Log: on.Log,
			Compaction: compaction, ListOnlySelf: c.MemberList == "self"}
		var err error
		if o.TLS, err = c.tlsFlags.config(on.Log); err != nil {
			return err
		}
		folder, err := c.open(on.Log)
		if err != nil {
			return err
		}
		defer folder.close()
		stop, err := c.StartProfile()
		if err != nil {
			return err
		}
		defer stop()
		for {
			err := folder.follow(func(s *verified.Store) error {
				o.Store = s
				return c.serve(on, folder, o)
			})
			if on.Context.Err() != nil {
				return nil
			}
			if !errors.Is(err, follow.ErrGivenUp) {
				return err
			}
			on.Log.Warn("frontend is starting over: the cluster discarded the state that it had", "why", err)
			if commandline.Pause(on.Context, time.Second) != nil {
				return nil
			}
		}
	})
}

// check finds what is wrong with the flags, but for those of TLS.
func (c *serveCmd) check() error {
	switch {
	case len(c.Listen) == 0:
		return usage("--listen: specify HOST:PORT, such as 127.0.0.1:2379")
	case c.Progress <= 0:
		return usage("--watch-progress-notify-interval: must be a positive duration, such as 5s")
	case c.TokenTTL == 0:
		return usage("--auth-token-ttl: must be a positive number of seconds")
	case c.BcryptCost < bcrypt.MinCost || c.BcryptCost > bcrypt.MaxCost:
		return usage("--bcrypt-cost %d: must be from %d to %d", c.BcryptCost, bcrypt.MinCost, bcrypt.MaxCost)
	}
	for _, text := range c.Advertise {
		if u, err := url.Parse(text); err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Port() == "" {
			return usage("--advertise-client-urls %q: must be a URL such as https://192.0.2.7:2379", text)
		}
	}
	for _, address := range c.Listen {
		if err := checkAddress("--listen", address); err != nil {
			return err
		}
	}
	if c.ListenMetrics == "" {
		return nil
	}
	return checkAddress("--listen-metrics", c.ListenMetrics)
}

// name is what the front is called.
func (c *serveCmd) name() string {
	if c.Name != "" {
		return c.Name
	}
	dir, _ := filepath.Abs(c.Dir) // without it, the front is called "."
	return filepath.Base(dir)
}

// serve serves clients from one copy of the store, until that ends or the process is told to.
func (c *serveCmd) serve(on *commandline.Invocation, folder *folder, o front.Options) error {
	// The ports first: whoever has chosen one that is taken wants to hear it before a large store is fetched.
	ports, err := c.listen(on.Log, o.TLS != nil)
	if err != nil {
		return err
	}
	var serving sync.WaitGroup
	defer serving.Wait()
	defer ports.close()
	if o.Advertise = c.Advertise; len(o.Advertise) == 0 {
		o.Advertise = ports.urls
	}
	server, err := front.New(o)
	if err != nil {
		return err
	}
	defer func() { _ = server.Close() }() // why it ends is known
	life, end := context.WithCancelCause(on.Context)
	defer end(nil)
	if ports.metrics != nil {
		probes := &http.Server{Handler: server.Probes(), ReadHeaderTimeout: probePatience, IdleTimeout: probePatience}
		defer func() { _ = probes.Close() }()
		serving.Go(func() { end(probes.Serve(ports.metrics)) })
	}
	systemd := running.NewSupervisor(on.Log)
	systemd.Tell("READY=1") // a machine's boot must not wait for the other machines: STATUS says how far this one is
	defer systemd.Inform(func() string { return oneLine(o.Store.Status()) })()
	// Nobody is served before: an empty copy has no keys, and no users who could be asked for a password.
	if err := folder.catchUp(life, o.Store); err != nil {
		return commandline.Cause(life, err)
	}
	for _, l := range ports.clients {
		serving.Go(func() { end(errors.Join(net.ErrClosed, server.Serve(l))) })
	}
	on.Log.Info("serving etcd clients", "at", ports.urls)
	fmt.Fprintln(on.Err, "ready")
	select {
	case <-o.Store.Done():
		return o.Store.Err()
	case <-life.Done():
		systemd.Tell("STOPPING=1")
		return context.Cause(life)
	}
}

// probePatience is how long a connection to the port for metrics may say nothing.
const probePatience = time.Minute

// oneLine is the status as systemctl status shows it.
func oneLine(s follow.Status) string {
	connected := 0
	for _, r := range s.Replicas {
		if r.Connected {
			connected++
		}
	}
	return fmt.Sprintf("ordinal %d, connected to %d of %d replicas", s.Applied, connected, len(s.Replicas))
}
