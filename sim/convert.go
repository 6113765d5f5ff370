package sim

import (
	"github.com/primebft/prime/internal/sim/epochs"
	"github.com/primebft/prime/internal/sim/experiment"
	"github.com/primebft/prime/internal/sim/soak"
	"github.com/primebft/prime/internal/sim/world"
)

// The public types are not aliases, so that their documentation shows their fields. Most convert directly to their
// internal counterparts. Those that contain another public type are copied here, field by field.

func (o Options) internal() world.Options {
	return world.Options{
		Seed: o.Seed, App: o.App, Payload: o.Payload, Rules: o.Rules, RealSignatures: o.RealSignatures,
		Threshold: world.Shares(o.Threshold), WAN: o.WAN, Disks: o.Disks, Mixed: o.Mixed, Upgrade: o.Upgrade,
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
		Accepted: r.Accepted, Judged: r.Judged,
	}
}

func epochsReportOf(r epochs.Report) EpochsReport {
	return EpochsReport{
		Seed: r.Seed, Cluster: r.Cluster, Violation: (*Violation)(r.Violation), Lasted: r.Lasted, Epochs: r.Epochs,
		Ordinals: r.Ordinals, Updates: r.Updates, Starts: r.Starts, Followed: r.Followed, States: r.States,
		Joined: r.Joined, Removed: r.Removed, Lost: r.Lost, Restored: r.Restored, Disasters: r.Disasters,
		Mislaid: r.Mislaid, Ephemeral: r.Ephemeral, Renewed: r.Renewed, Cleaned: r.Cleaned, Leaders: r.Leaders,
		Together: r.Together, Strained: r.Strained, Held: r.Held, Took: r.Took, Bound: r.Bound, Refused: r.Refused,
		Reads: r.Reads, Jumps: r.Jumps, Anew: r.Anew, Slowest: r.Slowest, Accepted: r.Accepted,
	}
}

func lifeReportOf(r soak.Report) LifeReport {
	return LifeReport{
		Seed: r.Seed, Cluster: r.Cluster, Violation: (*Violation)(r.Violation), Lasted: r.Lasted,
		Ordinals: r.Ordinals, Updates: r.Updates, Slowest: r.Slowest, Bound: r.Bound, Starts: r.Starts,
		Images: r.Images, Views: r.Views, Allowed: r.Allowed, Checkpoints: r.Checkpoints, Shortened: r.Shortened,
		Sessions: r.Sessions, History: r.History, LogBytes: r.LogBytes, Accepted: r.Accepted, Judged: r.Judged,
	}
}

func (e Experiment) internal() experiment.Experiment {
	return experiment.Experiment{
		Replicas: e.Replicas, Group: e.Group, WAN: e.WAN, Node: e.Node, Limits: e.Limits, Clients: e.Clients,
		Every: e.Every, Payload: e.Payload, ClientAuth: e.ClientAuth, Attack: e.Attack, Faults: e.Faults,
		Overlay: (*experiment.Overlay)(e.Overlay), Datagrams: e.Datagrams, Cores: e.Cores,
		Costs: experiment.Costs(e.Costs), WarmUp: e.WarmUp, Measure: e.Measure, Seed: e.Seed,
	}
}

func experimentOf(e experiment.Experiment) Experiment {
	return Experiment{
		Replicas: e.Replicas, Group: e.Group, WAN: e.WAN, Node: e.Node, Limits: e.Limits, Clients: e.Clients,
		Every: e.Every, Payload: e.Payload, ClientAuth: e.ClientAuth, Attack: e.Attack, Faults: e.Faults,
		Overlay: (*Overlay)(e.Overlay), Datagrams: e.Datagrams, Cores: e.Cores, Costs: Costs(e.Costs),
		WarmUp: e.WarmUp, Measure: e.Measure, Seed: e.Seed,
	}
}

func measurementOf(m experiment.Measurement) Measurement {
	return Measurement{
		Clients: m.Clients, ThroughputPerS: m.ThroughputPerS, LatencyMS: Latency(m.LatencyMS),
		BytesPerUpdate: m.BytesPerUpdate, BytesByKind: m.BytesByKind, Signatures: m.Signatures,
		Verifications: m.Verifications, ClientVerifications: m.ClientVerifications, Messages: m.Messages,
		OrdinalsPerS: m.OrdinalsPerS, PerRequest: m.PerRequest, Uplink: m.Uplink, Processor: m.Processor,
		RepairBytes: m.RepairBytes, RepairMean: m.RepairMean, RepairAnalysis: m.RepairAnalysis,
		DroppedBytes: m.DroppedBytes, Repeated: m.Repeated, TurnaroundMS: m.TurnaroundMS,
		TurnaroundLimit: m.TurnaroundLimit, BoundMS: m.BoundMS, Views: m.Views,
	}
}
