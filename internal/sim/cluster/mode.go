package cluster

import (
	"time"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/proto/wire"
)

// Mode is a mode's part of one replica: its restart policy, and its further checks. Embed NoHooks for the defaults.
type Mode interface {
	// Crash stops the machine, and starts it again after some time.
	Crash(d time.Duration)
	// OnOutput sees an output, also a Byzantine replica's, before it takes effect. It returns false to drop it.
	OnOutput(out *host.Output) bool
	// OnExecute sees an ordinal or a checkpoint of a correct replica that History has accepted. first says that no
	// replica had executed the ordinal before.
	OnExecute(d *effect.Delivery, first bool)
	// OnStop is called when the replica has stopped, for any reason.
	OnStop()

	OnInput()                    // before each input
	OnReplay(out *effect.Output) // for each step in the WAL, before its ordinals are delivered
	OnSend(env *wire.Envelope)   // for each outgoing message
	OnImpaired(d time.Duration)  // the machine becomes unavailable without stopping
	OnRepaired()                 // that time has passed
}

// NoHooks implements the optional methods of Mode.
type NoHooks struct{}

func (NoHooks) OnInput()                 {}
func (NoHooks) OnReplay(*effect.Output)  {}
func (NoHooks) OnSend(*wire.Envelope)    {}
func (NoHooks) OnImpaired(time.Duration) {}
func (NoHooks) OnRepaired()              {}
