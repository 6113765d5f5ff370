//go:build !prime_minimal

package runcmd

import (
	"context"
	"log/slog"
	"sync/atomic"

	"github.com/primebft/prime"
	"github.com/primebft/prime/cmd/internal/commandline"
	"github.com/primebft/prime/cmd/internal/inject"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/running"
)

type wanFlag = inject.WANFlag

// runWithFaults runs the replica with the emulated links and the faults that the flags and the attack ask for.
func (f Flags) runWithFaults(on *commandline.Invocation, p running.Program, attack Attack) error {
	var stop context.CancelFunc
	on.Context, stop = context.WithCancel(on.Context)
	defer stop()
	var puppet atomic.Pointer[inject.Replica] // nil without --puppet
	open := p.Open
	p.NoWait = f.Puppet
	p.Open = func(cfg config.Config, log *slog.Logger) (running.Application, error) {
		if f.Puppet && puppet.Load() == nil {
			puppet.Store(inject.NewReplica(on.Out))
		}
		options, err := f.Options(cfg, puppet.Load())
		if err != nil {
			return running.Application{}, err
		}
		if attack != (Attack{}) {
			options = append(options, inject.Timed(attack).Option(cfg.Cluster.F))
		}
		if f.WAN != "" {
			log.Warn("the links to other replicas are emulated", "profile", f.WAN)
		}
		a, err := open(cfg, log)
		a.Options = append(a.Options, options...)
		if opened := a.Opened; f.Puppet {
			a.Opened = func(r *prime.Replica) error {
				go func() {
					defer stop() // prime lab has closed standard input
					puppet.Load().Obey(on.In)
				}()
				if opened == nil {
					return nil
				}
				return opened(r)
			}
		}
		return a, err
	}
	err := running.Replica(on, f.Flags, p)
	if r := puppet.Load(); r != nil {
		r.Notes.Close()
	}
	return err
}
