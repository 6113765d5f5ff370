package main

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/crypto/bcrypt"

	"github.com/primebft/prime"
	"github.com/primebft/prime/cmd/internal/commandline"
	"github.com/primebft/prime/cmd/prime-etcd/internal/certs"
	"github.com/primebft/prime/cmd/prime-etcd/internal/front"
	"github.com/primebft/prime/cmd/prime-etcd/internal/verified"
	"github.com/primebft/prime/follow"
	"github.com/primebft/prime/internal/running"
	"github.com/primebft/prime/internal/sys/chans"
	"github.com/primebft/prime/internal/sys/vfs"
)

// serveCmd is prime-etcd serve.
type serveCmd struct {
	frontFlag
	ConfigFile string `placeholder:"FILE" help:"Read etcd's settings from this YAML file, instead of from flags and ETCD_* variables."`
	Name       string `help:"Name of the frontend in the member list. Default: the name of its directory."`
	listenFlags
	transportFlags
	tlsFlags
	apiFlags
	logFlags
	tracingFlags
	Progress   time.Duration `name:"watch-progress-notify-interval" default:"10m" help:"Interval between progress notifications to watches that request them."`
	TokenTTL   uint32        `name:"auth-token-ttl" default:"300" help:"Seconds for which an authentication token stays valid after its last use."`
	BcryptCost int           `default:"10" help:"bcrypt cost for new passwords, from 4 to 31."`
	commandline.Profiling
}

// Help is shown below the flags.
func (*serveCmd) Help() string {
	return `A frontend keeps a copy of the store, built only from data that f+1 replicas attest to. Its clients trust
it, so run it on their machine and not on a replica's. It resumes from its own copy, prints the line "ready"
on standard error when it has caught up, and runs until SIGINT or SIGTERM. It follows reconfigurations, and starts
over if the cluster discards state that the frontend has already applied.

Clients at a non-loopback address need a certificate (--trusted-ca-file) or a login (etcdctl auth enable).

Flags with etcd's names can also be set as ETCD_* variables or in --config-file (docs/etcd/reference.md#configuration).

By default, loopback addresses and sockets are advertised only if there are no others, and a wildcard address is
replaced by an address of the machine. An https metrics URL has the TLS settings of clients. The certificate of
--auto-tls is replaced when it expires. --client-crl-file has one list in DER format, or several in PEM format. As in
etcd, --grpc-keepalive-min-time does not apply where TLS, gRPC and HTTP share a port.

SIGHUP reopens log files, and rotation keeps all old files by default. The line "ready" and a fatal error always go to
standard error, as plain text. A slow call other than Lock or Campaign is logged as "request stats", with its key but
no value or password, at most once a minute per method.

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
	running.CollectLessOften(on)
	return running.Unattended(on, func(on *commandline.Invocation, _ func() []prime.Trouble) error {
		silenceGRPC()
		return c.withLog(on, func() error { return c.run(on, compaction) })
	})
}

// run serves until the process is told to stop, and starts over if the cluster discards the frontend's state.
func (c *serveCmd) run(on *commandline.Invocation, compaction front.Compaction) error {
	o := front.Options{Name: c.name(), ClientCertAuth: c.ClientCertAuth, ProgressInterval: c.Progress,
		TokenTTL: time.Duration(c.TokenTTL) * time.Second, BcryptCost: c.BcryptCost, Log: on.Log,
		Compaction: compaction, ListOnlySelf: c.MemberList == "self", SlowCall: cmp.Or(c.SlowCall, 300*time.Millisecond)}
	endpoints, files, err := c.checkNetwork(&o)
	if err != nil {
		return err
	}
	c.warnOfUnusedValues(on.Log)
	var stopTracing func()
	if o.Tracing, stopTracing, err = c.startTracing(on.Log); err != nil {
		return err
	}
	defer stopTracing()
	running.RestoreKeyModes(c.Dir, on.Log)
	folder, err := c.open(on.Log)
	if err != nil {
		return err
	}
	defer folder.close()
	if err := c.loadCertificates(&o, files, endpoints); err != nil {
		return err
	}
	stop, err := c.StartProfile()
	if err != nil {
		return err
	}
	defer stop()
	for {
		err := folder.follow(func(s *verified.Store) error {
			defer folder.serveSettings(s)()
			s.WarnAfter(cmp.Or(c.SlowApply, 100*time.Millisecond))
			o.Store = s
			return c.serve(on, folder, endpoints, o)
		})
		if on.Context.Err() != nil {
			return nil
		}
		if !errors.Is(err, follow.ErrGivenUp) {
			return err
		}
		on.Log.Warn("frontend is starting over: the cluster discarded the state that it had", "why", err)
		if chans.Sleep(on.Context, time.Second) != nil {
			return nil
		}
	}
}

// check finds what is wrong with the flags, except for those that checkNetwork checks.
func (c *serveCmd) check() error {
	var p problems
	if c.Progress <= 0 {
		p.add("--watch-progress-notify-interval: must be a positive duration, such as 5s")
	}
	if min(c.SlowCall, c.SlowApply) < 0 {
		p.add("--warning-unary-request-duration, --warning-apply-duration: must not be negative")
	}
	if c.TokenTTL == 0 {
		p.add("--auth-token-ttl: must be a positive number of seconds")
	}
	if c.BcryptCost < bcrypt.MinCost || c.BcryptCost > bcrypt.MaxCost {
		p.add("--bcrypt-cost %d: must be from %d to %d", c.BcryptCost, bcrypt.MinCost, bcrypt.MaxCost)
	}
	return p.err()
}

// checkNetwork checks the flags of listeners, gRPC, HTTP and TLS. It sets o.Transport, and returns the addresses to
// listen on and the settings of TLS.
func (c *serveCmd) checkNetwork(o *front.Options) (all []endpoint, files certs.Options, err error) {
	var badTransport, badTLS error
	o.Transport, badTransport = c.transport()
	files, badTLS = c.tlsFlags.options()
	if all, err = c.endpoints(c.secure()); err == nil {
		err = c.checkEndpoints(o.Log, all)
	}
	return all, files, errors.Join(badTransport, badTLS, err)
}

// loadCertificates sets TLS in o, if the flags ask for it. The data directory must be locked: --auto-tls writes there.
func (c *serveCmd) loadCertificates(o *front.Options, files certs.Options, all []endpoint) (err error) {
	if !c.secure() {
		return nil
	}
	if c.AutoTLS {
		data, _ := c.dataDir()
		if files.CertFile, files.KeyFile, err = c.selfSigned(data, all); err != nil {
			return err
		}
		files.Renew = func() error {
			if err := vfs.RemoveAll(files.CertFile); err != nil {
				return err
			}
			_, _, err := c.selfSigned(data, all)
			return err
		}
	}
	loaded, err := certs.Load(files, o.Log)
	if err != nil {
		return commandline.UsageError(err)
	}
	o.TLS, o.CertificateExpiry = loaded.Config(), loaded.Expiry
	return nil
}

// name is what the front is called.
func (c *serveCmd) name() string {
	if c.Name != "" {
		return c.Name
	}
	dir, _ := filepath.Abs(c.Dir) // without it, the front is called "."
	return filepath.Base(dir)
}

// serve serves clients from one copy of the store, until that ends or the process is told to stop.
func (c *serveCmd) serve(on *commandline.Invocation, folder *folder, endpoints []endpoint, o front.Options) error {
	// Open the ports first, so that one that is taken is reported before a large store is fetched.
	ports, err := c.listen(on.Log, endpoints)
	if err != nil {
		return err
	}
	var serving sync.WaitGroup
	defer serving.Wait()
	defer ports.close()
	o.Advertise = advertised(on.Log, c.Advertise, ports.urls(), func() string {
		return ownAddress(o.Store.Status().Cluster)
	})
	o.OwnNames, o.AllowUnauthenticated = ports.ownNames(o.Advertise), c.AllowUnauthenticated
	o.Exposed = ports.exposed(c.TrustedCAFile != "")
	o.CatchingUp = true // an empty copy has no keys, and no users who could be asked for a password
	server, err := front.New(o)
	if err != nil {
		return err
	}
	defer func() { _ = server.Close() }() // why it ends is known
	life, end := context.WithCancelCause(on.Context)
	defer end(nil)
	probes := &http.Server{Handler: server.Probes(), ReadHeaderTimeout: probePatience, IdleTimeout: probePatience,
		ErrorLog: slog.NewLogLogger(on.Log.Handler(), slog.LevelDebug)}
	defer func() { _ = probes.Close() }()
	for _, e := range ports {
		switch {
		case e.forClients():
			serving.Go(func() { end(errors.Join(net.ErrClosed, server.ServePort(e.listener, e.Port))) })
		case e.TLS:
			serving.Go(func() { end(probes.Serve(tls.NewListener(e.listener, o.TLS))) })
		default:
			serving.Go(func() { end(probes.Serve(e.listener)) })
		}
	}
	systemd := running.NewSupervisor(on.Log)
	systemd.Tell("READY=1") // a machine's boot must not wait for the other machines: STATUS says how far this one is
	defer systemd.Inform(func() string { return oneLine(o.Store.Status()) })()
	if err := folder.catchUp(life, o.Store); err != nil {
		return commandline.Cause(life, err)
	}
	server.Ready()
	on.Log.Info("serving etcd clients", "at", ports.urls())
	if o.Exposed && !o.AllowUnauthenticated && !o.Store.View().Auth.IsAuthEnabled() {
		on.Log.Warn(front.AnonymousRefusal)
	}
	fmt.Fprintln(on.Err, "ready")
	select {
	case <-o.Store.Done():
		return o.Store.Err()
	case <-life.Done():
		systemd.Tell("STOPPING=1")
		on.Log.Info("draining: answering the calls in flight")
		return errors.Join(context.Cause(life), server.Shutdown())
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
