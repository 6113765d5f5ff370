package bridge

import (
	"time"

	"github.com/primebft/prime/cmd/prime-classic/internal/ipc"
)

const (
	// transferTime is how long an observed application first waits for its state.
	transferTime = requestInterval
	// maxDoublings limits the wait for peers that are behind to 320 s, which is a full queue at 26 events per second.
	maxDoublings = 5
	// slowDoublings gives a transfer at least 40 s if the previous one took longer than refreshGrace.
	slowDoublings = 2
	// outageDivisor limits the wait for a lost transfer to a fraction of the outage. The wait must still grow, because
	// the network may have become slow.
	outageDivisor = 16
	// refreshGrace is how long the transfer of a refresh may take before the application counts as unavailable.
	refreshGrace = 2 * time.Second
)

// transfer is the last state transfer that the bridge has requested for its application.
type transfer struct {
	tally
	since   time.Time // when it was ordered
	reached time.Time // when the application had read up to it
	sent    time.Time // when 2f+1 peers had also confirmed it, so that f+1 correct ones had sent the state
	done    time.Time // when the state had arrived, or a system reset had replaced it
	routine bool      // the application had the state until then
}

// backoff returns the timeout of a transfer.
func backoff(doublings int) time.Duration { return transferTime << min(doublings, maxDoublings) }

// debt is a confirmation that is due when the application has read an item.
type debt struct {
	nonce, item uint64
	after       uint64 // if not zero, the nonce of an own probe that must end first
}

// waiting reports whether this replica counts towards a system reset.
func (b *Bridge) waiting() bool { return b.state.Members[b.Self].Waiting != 0 }

// hasState reports whether the application has the state. If it is not observed, its peers' confirmations decide.
func (b *Bridge) hasState() bool {
	return b.forwarding() && b.out.transferred() && (b.out.observed() || !b.waiting())
}

func (b *Bridge) requestNow(k kind) {
	b.request, b.retryAt = note{Kind: k, Nonce: nonce()}, time.Time{}
}

// discard resets the application and requests its peers' state.
func (b *Bridge) discard(request kind) {
	b.sendReset(0)
	if b.out != nil {
		b.out.transferAt = notOrdered
	}
	b.requestNow(request)
}

// beginTransfer prepares the application for the signal of its own transfer, which it obeys only after a gap.
func (b *Bridge) beginTransfer(n note) {
	o := b.out
	if !o.holding && o.transferAt != notOrdered {
		return // the application has asked by itself, and has no gap
	}
	b.transfer = transfer{tally: tally{nonce: n.Nonce}, since: time.Now(), routine: o.holding}
	o.held, o.blocker = nil, 0
	if b.partition.due() { // not earlier, because a request can expire before it is ordered
		b.partition = partition{}
	}
	for id, d := range b.debts {
		if d.item > o.pushed { // for the omitted event
			b.debts[id] = debt{}
		}
	}
	b.endRefresh()
	o.push(item{datagram: b.datagram(ipc.NoOp.From(b.Self), ipc.Position{}), tracked: true, barrier: true})
	o.transferAt = o.pushed
}

// retryTransfer repeats a transfer whose states have not arrived.
func (b *Bridge) retryTransfer() {
	o, t := b.out, &b.transfer
	if !b.forwarding() || o.read.Load() < o.transferAt || !t.done.IsZero() {
		return
	}
	if t.reached.IsZero() {
		t.reached = time.Now()
	}
	if o.transferred() {
		if t.done, o.doublings = time.Now(), 0; time.Since(t.reached) > refreshGrace {
			o.doublings = slowDoublings
		}
		for o.doublings > 0 && o.doublings < maxDoublings && backoff(o.doublings) < time.Since(t.reached)+transferTime {
			o.doublings++
		}
		o.fast, o.firstTry = o.doublings == 0 && o.transferAt != 0, time.Time{}
		return
	}
	if o.firstTry.IsZero() {
		o.firstTry = t.reached
	}
	if t.sent.IsZero() && t.count > 2*b.Group.F() {
		t.sent = time.Now()
	}
	lost := o.fast && o.doublings >= 2 && !t.sent.IsZero() &&
		time.Since(t.sent) > max(transferTime, time.Since(o.firstTry)/outageDivisor)
	if !lost && time.Since(t.reached) < backoff(o.doublings) {
		return
	}
	o.doublings++ // the peers or their network may only be slow
	b.limited.Warn("the application has not received its state; requesting it again")
	if t.count >= b.Group.OneCorrect() {
		b.discard(ask) // the state exists, so a failure of the applications' network must not cause a system reset
	} else {
		b.discard(need)
	}
}

// owe notes that a peer's request, whose event has the given number, must be confirmed.
func (b *Bridge) owe(n note, origin int, item uint64) {
	d := &b.debts[origin]
	if d.nonce != 0 && d.nonce == b.state.Members[origin].Waiting {
		return // its need comes first
	}
	*d = debt{nonce: n.Nonce, item: item}
	if n.Kind == probe {
		d.after = b.refresh.probe.nonce // two replicas must not rely on each other
	}
}

func (b *Bridge) due(d debt) bool {
	return d.nonce != 0 && b.hasState() && b.out.read.Load() >= d.item &&
		(d.after == 0 || d.after != b.refresh.probe.nonce)
}
