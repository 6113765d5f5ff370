// Package running runs a replica or another daemon as a process (layer 8): signals, logs, resource limits, the admin
// endpoint and systemd notifications. Start at Replica, which prime run, prime-etcd, prime-classic and package service
// share. Services link this package, so it must not import a command-line parser, BLS or fault injection.
package running

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/running/invocation"
	"github.com/primebft/prime/internal/server/monitor"
	"github.com/primebft/prime/internal/server/node"
	"github.com/primebft/prime/internal/sys/errkind"
	"github.com/primebft/prime/internal/sys/hugepages"
)

// heapAtFullLoad is about what the heap of a busy replica grows to with the limits as delivered.
const heapAtFullLoad = 1 << 30

// Flags are those of a command that runs a replica.
type Flags struct {
	Dir      string `required:"" placeholder:"DIR" help:"Replica directory."`
	Settings string `placeholder:"DIR" help:"Read-only directory that supplies the settings and keys missing from --dir."`
	Admin    string `placeholder:"HOST:PORT" help:"Address for metrics and health checks, or \"off\". Overrides admin.listen in node.toml."`
}

// Program is what differs between the programs that run replicas.
type Program struct {
	// Check refuses a configuration that this program cannot run, at the start and before a vote for a change.
	Check func(config.Config) error
	// Open makes the application, for each start of the replica.
	Open func(config.Config, *slog.Logger) (Application, error)
	// Notes are the first lines of the log. The program must not write them itself, because that can block.
	Notes string
	// NoWait ends the process after a storage error, instead of waiting until the disk is writable again.
	NoWait bool
}

// Application is what runs on top of a replica.
type Application struct {
	app.Application
	Opened func(*prime.Replica) error // is called once the replica has its folder; it may be nil
	Close  func() error               // is called when the replica has ended, or has not opened; it may be nil

	Work func(*prime.Replica) error // runs on its own goroutine after Opened; an error stops the replica; it may be nil

	Options  []prime.Option         // follow the process's own
	Troubles func() []prime.Trouble // its own health warnings; it may be nil
	Metrics  []prometheus.Collector // its own metrics
}

// close leaves the replica's own error alone, which says whether it starts again.
func (a Application) close(log *slog.Logger) {
	if a.Close == nil {
		return
	}
	if err := a.Close(); err != nil {
		log.Warn("failed to close the application", "error", err)
	}
}

// runner runs the replica of this process.
type runner struct {
	Flags
	program Program
	known   func() []prime.Trouble // what the process lacks
	runs    bool                   // the replica has been opened in this process
	drain   atomic.Int64           // timing.drain, once the configuration is loaded
	// ownProcess is false in tests that share their process, and with it the crash output and the runtime's settings.
	ownProcess bool

	port        *adminPort // nil before the first run
	portAddress string
	observed    observed
	release     func() // ends lastrun.Supervise; nil before the first wait
}

// Replica runs a replica until it is told to stop, or cannot go on.
func Replica(on *invocation.Invocation, f Flags, p Program) error {
	c := &runner{Flags: f, program: p, ownProcess: ownProcess(on)}
	return Unattended(on, func(on *invocation.Invocation, known func() []prime.Trouble) error {
		c.known = known
		if p.Notes != "" {
			fmt.Fprint(on.Err, p.Notes)
		}
		return markRemoval(c.withDeadline(on.Context, func() error { return c.start(on) }))
	})
}

// start checks the data directory, and runs the replica.
func (c *runner) start(on *invocation.Invocation) error {
	if err := c.link(c.Dir); err != nil {
		return err
	}
	RestoreKeyModes(c.Dir, on.Log)
	cfg, err := c.load()
	if err != nil {
		noteRefusal(c.Dir, err)
		return err
	}
	if err := node.CheckBuild(cfg); err != nil {
		return err // not recorded: the data directory stays as the full build left it
	}
	return c.run(on, cfg)
}

// load reads the replica's folder.
func (c *runner) load() (config.Config, error) {
	cfg, err := config.Load(c.Dir)
	if err == nil {
		c.drain.Store(int64(cfg.Node.Timing.Drain))
		err = c.program.Check(cfg)
	}
	return cfg, err
}

// run runs the replica again and again, as long as it can.
func (c *runner) run(on *invocation.Invocation, cfg config.Config) error {
	if err := enoughMemory(); err != nil {
		return err
	}
	hugepages.Advise(hugeHeap())
	if c.ownProcess {
		shareCPUs(cfg, on.Log)
	}
	defer c.close()
	for {
		err := c.replica(on, cfg)
		switch {
		case errors.Is(err, errkind.ErrReset):
			on.Log.Info("restarting the replica because the cluster was reset")
			c.observed.pause(node.StateStarting, monitor.Unavailable, "the replica is restarting after a cluster reset")
		case c.lasts(err):
			return err
		default:
			c.awaitMachine(on, err)
		}
		if on.Context.Err() != nil {
			return nil
		}
		if cfg, err = c.load(); err != nil {
			return err
		}
	}
}

// close frees what outlives a run of the replica.
func (c *runner) close() {
	if c.port != nil {
		c.port.close()
	}
	if c.release != nil {
		c.release()
	}
}

// replica runs the replica until it ends. errkind.ErrReset: it has to start again.
func (c *runner) replica(on *invocation.Invocation, cfg config.Config) error {
	if err := c.keepListening(&cfg); err != nil {
		return err
	}
	application, err := c.program.Open(cfg, on.Log)
	if err != nil {
		return err
	}
	defer application.close(on.Log)
	options := []prime.Option{prime.WithLogger(on.Log), prime.WithControlSocket(), prime.WithTroubles(c.known),
		prime.WithTroubles(application.Troubles), prime.WithConfigCheck(c.program.Check)}
	r, err := prime.Open(cfg, application.Application, append(options, application.Options...)...)
	if err != nil {
		return err
	}
	c.runs = true
	if c.ownProcess {
		keepCrashes(cfg.Dir, on.Log)
	}
	c.observed.follow(r, application.Metrics)
	c.port.serve(&c.observed, on.Log)
	if application.Opened != nil {
		if err := application.Opened(r); err != nil {
			return errors.Join(err, r.CloseNow())
		}
	}
	return c.serve(on, cfg, r, application.Work)
}

// serve waits for the end and brings it about. The control socket stays open so that updates still get their results.
func (c *runner) serve(on *invocation.Invocation, cfg config.Config, r *prime.Replica,
	work func(*prime.Replica) error) (failure error) {
	ready := make(chan struct{})
	systemd := NewSupervisor(on.Log)
	systemd.Tell("READY=1") // a machine's boot must not wait for the other machines: STATUS says how far this one is
	go func() {
		defer close(ready)
		if r.Ready(on.Context) == nil && awaitRecovery(on.Context, r) {
			fmt.Fprintln(on.Err, "ready")
		}
	}()
	defer systemd.informWhileLive(func() (string, bool) {
		status := r.Status()
		return oneLine(&status), status.Health.Live
	})()
	failed := make(chan error, 1)
	if work != nil {
		go func() {
			if err := work(r); err != nil {
				failed <- workError{err}
			}
		}()
	}
	select {
	case failure = <-failed:
	case <-r.Done():
	case <-on.Context.Done():
		on.Log.Info("stopping", "drain", cfg.Node.Timing.Drain)
	}
	// The work may have failed only because the replica is stopping, in order to restart.
	if failure == nil && !errors.Is(r.Err(), errkind.ErrReset) && c.lasts(r.Err()) {
		systemd.Tell("STOPPING=1")
	}
	if err := r.Close(); err != nil && r.Err() == nil {
		on.Log.Warn("stopped with unfinished work", "what", err)
	}
	<-ready
	return cmp.Or(r.Err(), failure)
}
