// Package service turns an application into a server program. [Main] runs a replica with the same code as prime run:
//
//	func main() {
//		service.Main(service.Program{Open: func(prime.Config, *slog.Logger) (app.Application, error) {
//			return app.NewMap(apply, query), nil
//		}})
//	}
//
// If the application has an [app.Database], the program also has two commands that give other tools a verified copy of
// it (docs/develop/data.md):
//
//	PROGRAM follow -cluster FILE -key FILE -dir DIR [-once]  # keep a copy current
//	PROGRAM unpack -trust DIR -dir DIR FILE                  # open a backup or a saved copy
//
// The program can replace prime run in the systemd unit (docs/operate/install.md). To run a replica inside a process
// that handles its own signals and lifetime, call [prime.Open] instead.
package service

import (
	"context"
	"errors"
	"flag"
	"fmt"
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
	//
	// The commands follow and unpack use no other field of Program. They set only Config.Dir, in which Open must keep the
	// database, and Config.Cluster, which is zero for a saved copy. unpack delivers no records, and does not call the
	// method Version. If the database has the method RestoreAtomically(), follow calls it first, to ask that other
	// programs never see a part of a Restore. unpack likewise calls RestoreForReading(), so that the database can omit
	// data that only replication needs.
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
// and read them in the callbacks. If the first argument is follow or unpack, Main runs that command instead, which also
// accepts the program's flags.
//
// Main logs to standard error, serves metrics and health checks, and notifies systemd. SIGINT or SIGTERM stops the
// replica gracefully, a second one ends the process at once, and SIGHUP reopens the log file. The exit status is 0
// after a graceful stop, 2 for wrong usage or configuration, and 1 for other failures.
func Main(p Program) {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop)
	on := invocation.New(ctx, os.Stdin, os.Stdout, os.Stderr)
	on.Program = invocation.Program{Name: filepath.Base(os.Args[0])}
	os.Exit(on.Report(p.run(on, os.Args[1:])))
}

func (p Program) run(on *invocation.Invocation, args []string) error {
	switch {
	case slices.ContainsFunc(args, secret.HasKey): // package flag would print it
		return invalid("the command line contains a private key; pass the path of a key file instead, and " +
			"replace the key if others can see command lines")
	case p.Open == nil:
		return invalid("service.Program.Open is nil; set it to a function that creates the application")
	case len(args) > 0 && args[0] == "follow":
		return p.follow(on, args[1:])
	case len(args) > 0 && args[0] == "unpack":
		return p.unpack(on, args[1:])
	}
	f, err := parseFlags(on)
	if err != nil {
		return invocation.UsageError(err)
	}
	return running.Replica(on, f, running.Program{Check: p.check, Open: p.open})
}

func parseFlags(on *invocation.Invocation) (f running.Flags, err error) {
	usage := flag.Usage
	flag.Usage = func() {
		usage()
		fmt.Fprintf(flag.CommandLine.Output(), "\nOther commands, each with its own -help:\n%s%s",
			followUsage.text(on), unpackUsage.text(on))
	}
	flag.StringVar(&f.Dir, "dir", "", "the replica's data `directory` (required)")
	flag.StringVar(&f.Settings, "settings", "", "read-only `directory` with the settings and keys missing from -dir")
	flag.StringVar(&f.Admin, "admin", "", "`address` for metrics and health checks, or \"off\"; overrides node.toml")
	flag.TextVar(&on.Level, "log-level", &on.Level, "log `level`: debug, info, warn or error")
	flag.Parse()
	switch {
	case flag.NArg() > 0:
		err = errors.New("unexpected argument " + flag.Arg(0) + "; pass only flags, such as -dir DIR, or begin with " +
			"follow or unpack; see -help")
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
	if c := closerOf(a.Application); c != nil {
		a.Close = c.Close
	}
	return a, err
}
