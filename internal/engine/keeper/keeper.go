// Package keeper decides which checkpoints a replica writes, keeps and fetches in one epoch.
//
// A Keeper is a step machine: it does no I/O, reads no clock, and is not safe for concurrent use. Its owner reports
// what the host, the application and the disk have done, and carries out the result of Flush. The owners are
// server/checkpoints and the simulator.
//
// Invariants:
//   - At most one write is wanted. The host learns the outcome of each write that it has not abandoned.
//   - A request for a checkpoint is repeated until it has a result or is withdrawn. Failures therefore need no input.
//   - A checkpoint is pinned without a gap from its request until its consumer has read it, and while a restart
//     would need it.
package keeper

import (
	"slices"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/state/transfer"
)

// Keeper is the step machine. The zero value has seen nothing.
type Keeper struct {
	stable   transfer.Target // the newest checkpoint that is known to be stable
	executed uint64          // the core's last ordinal

	wanted uint64 // ordinal of the checkpoint that the host wants; 0 if there is none
	stage  stage  // of that checkpoint

	requests [consumers]transfer.Target // zero: none
	fetching transfer.Target            // the last Output.Fetch; zero after Output.Cancel
	retryAt  clock.Instant

	base    uint64    // see KeepBase
	needed  []uint64  // by a restart
	spooled [2]uint64 // see KeepSpooled
	offered uint64    // fetched for the core, which has not reached it yet
	arrived uint64    // fetched for the application, which has not taken it yet
	lent    []uint64  // fetched and installed; the application has yet to read them
	reading []uint64  // one entry for each open reader
}

// stage is how far the application is with the wanted checkpoint.
type stage uint8

const (
	due     stage = iota // the application has not reached it
	overdue              // at the last check, the application had passed it without a snapshot
	reached              // the snapshot is being taken or written
)

// Stable returns the newest checkpoint that is known to be stable.
func (k *Keeper) Stable() transfer.Target { return k.stable }

// Learn records a stable checkpoint.
func (k *Keeper) Learn(t transfer.Target) {
	if t.Ordinal > k.stable.Ordinal {
		k.stable = t
	}
}

// Executed takes a delivery of the host, before the application gets it. It reports whether the core has installed a
// fetched checkpoint.
func (k *Keeper) Executed(h Host, d *effect.Delivery) (installed bool) {
	if d.State != nil || d.Jump != nil {
		k.needed = h.Needed()
	}
	if d.State != nil {
		k.wanted, k.stage = d.Ordinal, due
	}
	if k.executed = d.Ordinal; d.Ordinal >= k.requests[Core].Ordinal {
		k.Withdraw(Core)
	}
	if installed = d.Jump != nil && d.Ordinal == k.offered; installed {
		k.Lend(d.Ordinal)
	}
	if d.Ordinal >= k.offered {
		k.offered = 0
	}
	return installed
}

// Host is the part of host.Host that a Keeper reads.
type Host interface{ Needed() []uint64 }

// Handle takes the rest of an output of the host, after its deliveries.
func (k *Keeper) Handle(h Host, out *host.Output) {
	if s := out.Stable; s != nil {
		k.Learn(transfer.Target{Ordinal: s.Ordinal, Digest: s.Digest})
		k.needed = h.Needed()
	}
	if s := out.Lacks; s != nil {
		k.Request(Core, transfer.Target{Ordinal: s.Ordinal, Digest: s.Digest})
	}
	k.EndWrite(out.Abandoned)
}

// Wanted returns the ordinal of the checkpoint that the host waits for, or 0.
func (k *Keeper) Wanted() uint64 { return k.wanted }

// Reach says that the application has reached a checkpoint, and reports whether that is still to be written.
func (k *Keeper) Reach(ordinal uint64) bool {
	if k.wanted == ordinal {
		k.stage = reached
	}
	return k.wanted == ordinal
}

// Superseded reports whether a write must yield to a later one. That the later one is due is not enough: a separate
// process reaches it only after it has written this one, so neither would complete.
func (k *Keeper) Superseded(ordinal uint64) bool {
	if len(k.lent) > 0 && ordinal < slices.Max(k.lent) { // the application cannot restore while its snapshot is open
		return true
	}
	return k.stage == reached && k.wanted > ordinal
}

// EndWrite says that a checkpoint is written or never will be. It reports whether that was the wanted one.
func (k *Keeper) EndWrite(ordinal uint64) bool {
	if ordinal == 0 || ordinal != k.wanted {
		return false
	}
	k.wanted, k.stage = 0, due
	return true
}

// Applied takes the application's last ordinal, periodically. It returns the wanted checkpoint if the application has
// skipped it, or 0. That takes two calls, because the application reports an ordinal before it takes the snapshot.
func (k *Keeper) Applied(ordinal uint64) (missed uint64) {
	switch {
	case k.wanted == 0 || ordinal < k.wanted:
	case k.stage == due:
		k.stage = overdue
	case k.stage == overdue:
		missed = k.wanted
		k.EndWrite(missed)
	}
	return missed
}

// Joined reports whether the core has a state.
func (k *Keeper) Joined() bool { return k.executed > 0 }
