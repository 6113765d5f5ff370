package sim

import (
	"github.com/primebft/prime/internal/sim/world"
)

// The public types are not aliases, so that their documentation shows their fields. Most convert directly to their
// internal counterparts. Those that contain another public type are copied here, field by field.

func (o Options) internal() world.Options {
	return world.Options{
		Seed: o.Seed, App: o.App, Payload: o.Payload, Rules: o.Rules, RealSignatures: o.RealSignatures,
		Threshold: world.Shares(o.Threshold), Disks: o.Disks, Mixed: o.Mixed, Upgrade: o.Upgrade,
		Attacks: o.Attacks, Generated: o.Generated, Trace: o.Trace, Timeout: o.Timeout,
	}
}

func reportOf(r world.Report) Report {
	return Report{
		Seed: r.Seed, World: r.World, Violation: (*Violation)(r.Violation), Converged: r.Converged, Held: r.Held,
		Slowest: r.Slowest, Bound: r.Bound, Closest: r.Closest, Changes: r.Changes, Allowed: r.Allowed,
		Nested: r.Nested, Peaceful: r.Peaceful, Starved: r.Starved, Stalled: r.Stalled, Events: r.Events,
		Virtual: r.Virtual, Ordinals: r.Ordinals, Updates: r.Updates, Restarts: r.Restarts, Images: r.Images,
		Drops: r.Drops, Reborn: r.Reborn, Views: r.Views, Rebound: r.Rebound, Refused: r.Refused, Away: r.Away,
		Back: r.Back, BackMost: r.BackMost, CaughtUp: r.CaughtUp, Checkpoints: r.Checkpoints,
		Transfers: r.Transfers, Stable: r.Stable, Repair: Repair(r.Repair), Forged: r.Forged, Hash: r.Hash,
		Accepted: r.Accepted, Judged: r.Judged, Default: r.Default,
	}
}
