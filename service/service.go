// Package service turns an application into a server program. [Main] runs a replica with the same code as prime run:
//
//	func main() {
//		service.Main(service.Program{Open: func(prime.Config, *slog.Logger) (app.Application, error) {
//			return app.NewMap(apply, query), nil
//		}})
//	}
//
// The program can replace prime run in the systemd unit (docs/operate/install.md). To run a replica inside a process
// that handles its own signals and lifetime, call [prime.Open] instead.
package service

import (
	"context"
	"errors"
	"flag"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/running"
	"github.com/primebft/prime/internal/running/invocation"
	"github.com/primebft/prime/internal/sys/dirlock"
	"github.com/primebft/prime/internal/sys/secret"
)

// Program describes a service. Only Open is required.
type Program struct {
	// Open creates the application, while no other replica uses the data directory, Config.Dir. It is called again if
	// the replica restarts within the process: after a reset of the cluster, or when a full disk has room again.
	//
	// If the application, or the database that was passed to [app.Durable], is an [io.Closer], it is closed each time
	// the replica has stopped or has failed to start. For exit status 2, after which systemd does not restart the
	// program, return an error that wraps a *config.Problem.
	Open func(prime.Config, *slog.Logger) (app.Application, error)
	// Opened runs on its own goroutine after each start, and may block. Its work should end with [prime.Replica.Done].
	// An error that it returns before then stops the replica, and ends the process.
	Opened func(*prime.Replica) error
	// Check refuses a configuration that the program cannot run: before Open, and before the replica votes for a
	// reconfiguration. It may be called concurrently.
	Check func(prime.Config) error
	// Options are passed to [prime.Open] at each start, after those of Main. A cluster with proof = "bls" needs
	// [prime.WithThreshold]. Do not pass listeners or a transport, which the first replica would close.
	Options []prime.Option
}

// Main runs the replica, and exits the process when it has stopped. It adds the flags -dir, -settings, -admin and
// -log-level of prime run to [flag.CommandLine], and parses the command line. Define the program's own flags earlier,
// and read them in the callbacks.
//
// Main logs to standard error, serves metrics and health checks, and notifies systemd. SIGINT or SIGTERM stops the
// replica gracefully, a second one ends the process at once, and SIGHUP reopens the log file. The exit status is 0
// after a graceful stop, 2 for wrong usage or configuration, and 1 for other failures.
func Main(p Program) {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop)
	on := invocation.New(ctx, os.Stdin, os.Stdout, os.Stderr)
	on.Program = invocation.Program{Name: filepath.Base(os.Args[0])}
	f, err := parseFlags(&on.Level)
	if err == nil && p.Open == nil {
		err = errors.New("service.Program.Open is nil; set it to a function that creates the application")
	}
	if err != nil {
		os.Exit(on.Report(invocation.UsageError(err)))
	}
	os.Exit(on.Report(running.Replica(on, f, running.Program{Check: p.check, Open: p.open})))
}

func parseFlags(level *slog.LevelVar) (f running.Flags, err error) {
	if slices.ContainsFunc(os.Args[1:], secret.HasKey) { // package flag would print it
		return f, errors.New("the command line contains a private key; pass the path of a key file instead, and " +
			"replace the key if others can see command lines")
	}
	flag.StringVar(&f.Dir, "dir", "", "the replica's data `directory` (required)")
	flag.StringVar(&f.Settings, "settings", "", "read-only `directory` with the settings and keys missing from -dir")
	flag.StringVar(&f.Admin, "admin", "", "`address` for metrics and health checks, or \"off\"; overrides node.toml")
	flag.TextVar(level, "log-level", level, "log `level`: debug, info, warn or error")
	flag.Parse()
	switch {
	case flag.NArg() > 0:
		err = errors.New("unexpected argument " + flag.Arg(0) + "; pass only flags, such as -dir DIR, or see -help")
	case f.Dir == "":
		err = errors.New("missing flag -dir; pass a replica's data directory, as created by prime init or prime join")
	}
	return f, err
}

func (p Program) check(cfg prime.Config) error {
	if p.Check == nil {
		return nil
	}
	if err := p.Check(cfg); err != nil {
		return invocation.UsageError(err)
	}
	return nil
}

// open holds the directory's lock, so that a second process does not touch the database of a running one.
func (p Program) open(cfg prime.Config, log *slog.Logger) (running.Application, error) {
	a := running.Application{Work: p.Opened, Options: p.Options}
	err := dirlock.Aside(cfg.Dir, func() (err error) {
		a.Application, err = p.Open(cfg, log)
		return err
	})
	if c, ok := app.DatabaseOf(a.Application).(io.Closer); ok {
		a.Close = c.Close
	} else if c, ok := a.Application.(io.Closer); ok {
		a.Close = c.Close
	}
	return a, err
}
