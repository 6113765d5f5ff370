// Package runcmd adds to package running what only Prime's own commands link: BLS, profiling and fault injection.
package runcmd

import (
	"log/slog"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/cmd/internal/commandline"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/running"
	"github.com/primebft/prime/internal/sys/build"
	"github.com/primebft/prime/threshold/bls"
)

// Flags are those of a command that runs a replica.
type Flags struct {
	running.Flags
	commandline.Profiling
	wanFlag
	Puppet bool `hidden:"" help:"Accept fault-injection commands from prime lab on standard input, and report events on standard output."`
}

// Attack has the fields of attack.Timed, which the minimal build does not link.
type Attack struct {
	Delay             bool
	Hold, Step, Every time.Duration
	Inconsistent      int
	After             time.Duration
	Reconciliation    bool
}

// Replica runs a replica until it is told to stop or fails. The replica is faulty, unless attack is zero.
func Replica(on *commandline.Invocation, f Flags, p running.Program, attack Attack) error {
	if err := commandline.CheckFaultFlags(f.WAN, f.Puppet); err != nil {
		return err
	}
	if build.Minimal && attack != (Attack{}) {
		return commandline.UsageError(build.Missing("fault injection"))
	}
	stop, err := f.StartProfile()
	if err != nil {
		return err
	}
	defer stop()
	open := p.Open
	p.Open = func(cfg config.Config, log *slog.Logger) (running.Application, error) {
		a, err := open(cfg, log)
		a.Options = append(a.Options, prime.WithThreshold(bls.Scheme{}))
		return a, err
	}
	return f.runWithFaults(on, p, attack)
}
