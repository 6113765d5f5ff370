package keeper

import (
	"time"

	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/state/transfer"
)

// RetryInterval is the time after which a fetch without a result is started again.
const RetryInterval = time.Second

// Consumer is a part of the replica that can need a checkpoint. One checkpoint is fetched at a time, for the first
// consumer that has a request.
type Consumer uint8

// The consumers.
const (
	History     Consumer = iota // the checkpoint with the records of earlier epochs is missing
	Core                        // it has no state, or its peers no longer hold the ordinals that it needs
	Application                 // it has fallen too far behind, or lost its state
	consumers
)

// Output is the work that follows from the inputs since the last Flush.
type Output struct {
	// Fetch, unless zero, is to be fetched. Repeating it must not disturb a transfer in progress, and the owner may
	// complete another one first.
	Fetch transfer.Target
	// Cancel says that no transfer is needed any more.
	Cancel bool
}

// Request asks for a checkpoint that f+1 replicas attest to, in place of the consumer's previous request. The zero
// target asks for none.
func (k *Keeper) Request(c Consumer, t transfer.Target) {
	if k.requests[c] = t; c == Application && t.Ordinal == 0 {
		k.arrived = 0
	}
}

// Withdraw ends a consumer's request.
func (k *Keeper) Withdraw(c Consumer) { k.Request(c, transfer.Target{}) }

// Join requests the first state of the core. It has no effect once the core has a state, or is about to get one.
func (k *Keeper) Join(t transfer.Target) {
	if k.executed == 0 && k.offered < t.Ordinal {
		k.Learn(t)
		k.Request(Core, t)
	}
}

// Fetched says that a checkpoint is on disk and readable, and returns the consumers that get it. An older one than was
// requested is of use too: under load, a newer one always appears during the transfer.
func (k *Keeper) Fetched(t transfer.Target) (core, application bool) {
	if r := k.requests[Core]; r == t || r.Ordinal != 0 && t.Ordinal > k.executed {
		core, k.offered = true, t.Ordinal
		k.Withdraw(Core) // the core asks again if this one is not enough
	}
	if k.requests[Application].Ordinal != 0 {
		application, k.arrived = true, t.Ordinal
	}
	for c, r := range k.requests {
		if r == t {
			k.requests[c] = transfer.Target{}
		}
	}
	k.retryAt = 0
	return core, application
}

// Flush returns the work that is due. The owner calls it after inputs, and at the Deadline.
func (k *Keeper) Flush(now clock.Instant) Output {
	if now < k.Deadline() {
		return Output{}
	}
	k.fetching, k.retryAt = k.Requested(), now.Add(RetryInterval)
	return Output{Fetch: k.fetching, Cancel: k.fetching.Ordinal == 0}
}

// Deadline is when Flush has work: 0 if it has some now, and clock.Never if it needs an input first.
func (k *Keeper) Deadline() clock.Instant {
	switch next := k.Requested(); {
	case next != k.fetching:
		return 0
	case next.Ordinal != 0:
		return k.retryAt
	}
	return clock.Never
}

// Requested returns the request of the first consumer that has one, or zero.
func (k *Keeper) Requested() transfer.Target {
	for i := range k.requests {
		if k.requests[i].Ordinal != 0 {
			return k.requests[i]
		}
	}
	return transfer.Target{}
}
