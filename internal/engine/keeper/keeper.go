// Package keeper decides which checkpoints a replica writes and keeps in one epoch, and knows which one its core lacks.
//
// A Keeper is a step machine: it does no I/O, reads no clock, and is not safe for concurrent use. Its owner reports
// what the host, the application and the disk have done. The owners are server/checkpoints and the simulator.
//
// Invariants:
//   - At most one write is wanted. The host learns the outcome of each write that it has not abandoned.
//   - A fetch is repeated until it has a result or is not planned any more. Failures therefore need no input.
//   - A checkpoint is pinned while a restart would need it. Its readers hold leases instead.
package keeper

import (
	"time"

	"github.com/primebft/prime/internal/apply/recovery"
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

	lacks    transfer.Target // by the core; zero if it needs none
	offered  uint64          // fetched for the core, which has not reached it yet
	fetching transfer.Target // see Start
	retryAt  clock.Instant

	base   uint64   // see KeepBase
	needed []uint64 // by a restart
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
	k.executed, installed = d.Ordinal, d.Jump != nil && d.Ordinal == k.offered
	if d.Ordinal >= k.lacks.Ordinal {
		k.lacks = transfer.Target{}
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
		k.lacks = transfer.Target{Ordinal: s.Ordinal, Digest: s.Digest}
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
func (k *Keeper) Superseded(ordinal uint64) bool { return k.stage == reached && k.wanted > ordinal }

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

// Lacks returns the checkpoint that the core needs, or zero.
func (k *Keeper) Lacks() transfer.Target { return k.lacks }

// Join requests the first state of the core. It has no effect once the core has a state, or is about to get one.
func (k *Keeper) Join(t transfer.Target) {
	if k.executed == 0 && k.offered < t.Ordinal {
		k.Learn(t)
		k.lacks = t
	}
}

// Fetched says that a checkpoint is on disk and readable, and reports whether the core gets it. An older one than it has
// asked for is of use too: under load, a newer one always appears during the transfer.
func (k *Keeper) Fetched(t transfer.Target) (forCore bool) {
	if t != k.fetching { // that has waited behind this one
		k.retryAt = 0
	}
	forCore = k.lacks == t || k.lacks.Ordinal != 0 && t.Ordinal > k.executed
	if forCore {
		k.offered, k.lacks = t.Ordinal, transfer.Target{} // the core asks again if this one is not enough
	}
	return forCore
}

// RetryInterval is the time after which a fetch without a result is started again.
const RetryInterval = time.Second

// Start takes the checkpoint that is to be fetched now, which may be zero. It reports whether the transfer must be told:
// the target is new, or its retry is due. Repeating a target must not disturb a transfer in progress.
func (k *Keeper) Start(now clock.Instant, t transfer.Target) bool {
	due := t != k.fetching || t.Ordinal != 0 && now >= k.retryAt
	if due {
		k.fetching, k.retryAt = t, now.Add(RetryInterval)
	}
	return due
}

// Compare tells a Trust what the host has found by comparing the replica's checkpoints with its peers' votes.
func Compare(t *recovery.Trust, out *host.Output) {
	if out.Confirmed != 0 {
		t.Confirm(out.Confirmed)
	}
	for _, tally := range out.Dissent {
		t.Dissent(transfer.Target{Ordinal: tally.Ordinal, Digest: tally.Own}, tally.Outvoted)
	}
}
