//go:build !prime_minimal

package running

import (
	"context"

	"github.com/primebft/prime"
	"github.com/primebft/prime/cmd/internal/commandline"
	"github.com/primebft/prime/cmd/internal/inject"
	"github.com/primebft/prime/config"
)

type wanFlag = inject.WANFlag

// injector adds the emulated links and injected faults that --wan and --puppet ask for.
type injector struct {
	links   wanFlag
	replica *inject.Replica // nil without --puppet
}

func (f Flags) newInjector(on *commandline.Invocation, cfg config.Config) injector {
	i := injector{links: f.wanFlag}
	if f.Puppet {
		i.replica = inject.NewReplica(on.Out, len(cfg.Cluster.Replicas))
	}
	return i
}

func (i injector) options(cfg config.Config, attack Attack) ([]prime.Option, error) {
	options, err := i.links.Options(cfg, i.replica)
	if attack != (Attack{}) {
		options = append(options, inject.Timed(attack).Option(cfg.Cluster.F))
	}
	return options, err
}

// obey executes the commands of prime lab, and ends the invocation's context when there are no more.
func (i injector) obey(on *commandline.Invocation) {
	if i.replica == nil {
		return
	}
	ctx, stop := context.WithCancel(on.Context)
	on.Context = ctx
	go func() {
		defer stop()
		i.replica.Obey(on.In)
	}()
}

func (i injector) close() {
	if i.replica != nil {
		i.replica.Notes.Close()
	}
}
