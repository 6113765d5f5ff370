package host

import (
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/proto/group"
)

// Local is what may differ between the replicas of an epoch. It decides when a replica acts, what it keeps, and whether
// it can take part. It never decides what the replica executes or accepts: that is in Shared.
type Local struct {
	Self   group.ID
	Timing core.Timing
	Pacing core.Pacing // zero: the usual one

	EagerBytes   int // see core.Limits
	PendingBytes int // likewise
	HistoryBytes int // likewise

	Wall  int64    // calendar time at Instant 0, in Unix nanoseconds
	Seed  [32]byte // of the timers' jitter
	Check bool     // verify costly invariants too

	// Log is the write-ahead log; nil if the replica is ephemeral.
	Log *Log
	// Changes are the reconfigurations that the replica knows; nil if it knows none. The replica stops at the end of
	// its epoch in either case, but it needs the change to compute the first state of the next one.
	Changes Changes
	// Ending is how the epoch ends, as far as the replica knew that before this start.
	Ending Ending
	// Began is the ordinal after which the epoch began; 0 if it is the first, or the replica does not know.
	Began uint64
}

// LocalOf returns the local settings that a node.toml selects in a cluster, with safe values in place of those that
// could harm the cluster. The caller adds the clock, the seed, the log and the known changes.
func LocalOf(n config.Node, c config.Cluster) Local {
	n, _ = n.Safe()
	q, pacing := n.Queues, core.Pacing{Uplink: int(min(n.Network.UplinkBits/8, 1<<31-1))}
	if n.Preset == config.PresetLocal && len(c.Replicas) > 4 {
		pacing.Patience = (n.Suspect.Delta - n.Suspect.Check) / 2 // half of the pause that peers allow a leader
		pacing.Named = q.RequestBytes                             // twice the usual amount, since there are no links
	}
	return Local{
		Self: group.ID(n.ID), Timing: TimingOf(n, c), Pacing: pacing,
		EagerBytes: q.RequestBytes, HistoryBytes: q.HistoryBytes,
		PendingBytes: max(q.SubmitBytes, c.Limits.UpdateBytes+UpdateOverhead), // the largest update always fits
	}
}

// TimingOf returns the timers of a node.toml as they are written, safe or not. Replicas use LocalOf; experiments in the
// simulator use this to measure the effect of any value. If the cluster's rate makes leaders propose less often than
// timing.propose, the replica expects that of them.
func TimingOf(n config.Node, c config.Cluster) core.Timing {
	if longer := clock.Interval(c.Rates().Proposals) - n.Timing.Propose; longer > 0 {
		n.Timing.Propose += longer
		n.Suspect.Delta += longer
	}
	t := n.Timing
	return core.Timing{
		Request: t.Request, Ack: t.Ack, Summary: t.Summary, Matrix: t.Matrix, Propose: t.Propose,
		Retransmit: t.Retransmit, Fetch: t.Fetch, Recon: t.Recon, Suspect: suspectOf(n, c),
	}
}

// UpdateOverhead is the number of bytes that a waiting update is charged besides its payload, so that the number of
// empty updates is bounded too.
const UpdateOverhead = 256

// suspectOf returns how the replica monitors the leader. The frozen core of rules 1 has no limit on the leader's usual
// turnaround time.
func suspectOf(n config.Node, c config.Cluster) core.Suspect {
	s := &n.Suspect
	suspect := core.Suspect{
		KLat: int(s.KLat * 1000), Delta: s.Delta, Floor: s.Floor, Ping: s.Ping, Check: s.Check, Window: s.Window,
		MaxStall: s.MaxStall,
	}
	if feature.OverdueLeaders.In(c.Rules) {
		suspect.Pace, suspect.Overdue = n.Timing.Propose, s.Overdue
	}
	return suspect
}
