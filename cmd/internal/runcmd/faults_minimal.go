//go:build prime_minimal

package runcmd

import (
	"github.com/primebft/prime/cmd/internal/commandline"
	"github.com/primebft/prime/internal/running"
)

// wanFlag is parsed only so that Replica can refuse it with a clear message.
type wanFlag struct {
	WAN string `name:"wan" hidden:""`
}

// runWithFaults injects none: Replica has refused --wan, --puppet and attacks.
func (f Flags) runWithFaults(on *commandline.Invocation, p running.Program, _ Attack) error {
	return running.Replica(on, f.Flags, p)
}
