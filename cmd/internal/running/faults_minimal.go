//go:build prime_minimal

package running

import (
	"github.com/primebft/prime"
	"github.com/primebft/prime/cmd/internal/commandline"
	"github.com/primebft/prime/config"
)

// wanFlag is parsed only so that Replica can refuse it with a clear message.
type wanFlag struct {
	WAN string `name:"wan" hidden:""`
}

// injector does nothing: Replica has refused --wan, --puppet and attacks.
type injector struct{}

func (Flags) newInjector(*commandline.Invocation, config.Config) injector { return injector{} }

func (injector) options(config.Config, Attack) ([]prime.Option, error) { return nil, nil }

func (injector) obey(*commandline.Invocation) {}

func (injector) close() {}
