package node

import (
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/apply/reply"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/trace"
	"github.com/primebft/prime/transport"
)

// outlet is where the effects of steps go. It belongs to the loop's goroutine, but for its counters.
type outlet struct {
	net         transport.Transport
	egress      *egress
	jobs        *jobQueue
	executed    *mailbox[effect.Delivery]
	backlog     func() int // bytes of records that the application has not taken and will be given
	limit       int        // bytes of executed updates that may wait to be recorded before the loop holds back
	replies     *reply.Store
	checkpoints *checkpoints
	ages        *ages
	updates     *updates
	diverged    func(*effect.Divergence) // this replica is wrong: called once
	log         *slog.Logger
	observe     func(clock.Instant, trace.Event) // may be nil

	lots      byPriority              // spare memory
	events    [remembered]trace.Event // the last ones, for the dump of a crash
	eventAt   int
	convicted [group.MaxReplicas]*conviction
	excluded  func(why string) // this replica is proven faulty: called once
	lost      group.Set        // people have been told that these are too far behind
	views     viewLog
	installed atomic.Uint64 // views; anybody may read it

	mu    sync.Mutex // of what follows
	drops map[dropKey]uint64
}

// remembered is how many of the last events go into the dump of a crash.
const remembered = 128

// reasonShare is why a message is not given to the core.
const reasonShare trace.Reason = "more than its share of the log"

// dropKey is a peer, 0 if none is to blame, and why the core ignored a message of it. Reasons are a fixed set of
// constants.
type dropKey struct {
	peer   group.ID
	reason trace.Reason
}

// congested reports whether whoever follows the loop is so far behind that it should take nothing new, while so many
// messages wait for the disk before they come here.
func (o *outlet) congested(held int) bool {
	if o.egress.load()+held > egressLimit || o.jobs.congested() {
		return true
	}
	_, bytes := o.executed.load()
	return bytes > o.limit
}

// flush lets everything in out happen. It never waits.
func (o *outlet) flush(now clock.Instant, out *host.Output) {
	o.send(out.Sends)
	if len(out.Jobs) > 0 {
		o.jobs.put(out.Jobs)
	}
	o.deliver(out.Deliver)
	if len(out.Refused) > 0 {
		o.updates.drop(out.Refused...)
		o.replies.Refuse(out.Refused)
	}
	if out.Stable != nil {
		o.ages.isStable()
		o.checkpoints.stable(*out.Stable)
	}
	if out.Lacks != nil {
		o.checkpoints.lacks(*out.Lacks)
	}
	if out.Abandoned != 0 {
		o.checkpoints.abandon(out.Abandoned)
	}
	if out.Diverged != nil {
		o.diverged(out.Diverged)
	}
	o.warn(out)
	for i := range out.Evidence {
		o.convict(&out.Evidence[i])
	}
	for i := range out.Events {
		o.event(now, &out.Events[i])
	}
}

// deliver hands on what was executed.
func (o *outlet) deliver(executed []effect.Delivery) {
	if len(executed) == 0 {
		return
	}
	weight := 0
	for i := range executed {
		weight += delivery.Weigh(&executed[i])
		o.checkpoints.executed(&executed[i])
	}
	o.updates.execute(o.egress.self, executed)
	o.executed.put(weight, executed...)
}

// warn tells people what the host has found out about the log.
func (o *outlet) warn(out *host.Output) {
	for by := range out.OverQuota.All() {
		o.log.Warn("the write-ahead log is half full and a peer has exceeded its share; dropping its messages until the "+
			"log is truncated. If no other peer exceeds its share, this peer is faulty", "replica", by.String())
	}
	if out.Full {
		o.log.Warn("the write-ahead log has reached 80% of storage.max_bytes, and this replica stops when it is full; " +
			"raise the limit if the disk has space")
	}
	if out.ImageSkipped {
		o.log.Warn("skipped a snapshot of protocol state because the write-ahead log is nearly full: application " +
			"checkpoints are missing, or too slow for the rate at which the log grows")
	}
	if out.ImageFailed != nil {
		o.log.Error("cannot take a snapshot of protocol state, so the write-ahead log is not truncated; please report "+
			"this bug", "error", out.ImageFailed)
	}
}

// send gives new messages to the egress. What was signed before leaves at once: the transport's budgets bound it.
func (o *outlet) send(sends []effect.Send) {
	for i := range sends {
		switch s := &sends[i]; {
		case s.Signed != nil:
			transmit(o.net, s.To.Without(o.egress.self), s.Class, s.Signed)
			if s.To.Has(o.egress.self) { // the core does not say such a thing to itself, but whoever wraps it may
				o.egress.back.put(1, ownCopy{env: s.Signed})
			}
		default:
			o.egress.expect(1)
			o.lots.add(s)
		}
	}
	o.egress.put(&o.lots)
	o.lots.clear()
}

func (o *outlet) event(now clock.Instant, e *trace.Event) {
	o.events[o.eventAt%remembered] = *e
	o.eventAt++
	switch e.Kind {
	case trace.Dropped:
		o.dropped(e.Peer, e.Reason)
	case trace.OutOfHistory:
		o.sayLost(e)
	case trace.Installed:
		o.installed.Add(1)
	case trace.Abstains:
		o.log.Info("this replica did not shut down cleanly and may have lost its last votes; it resumes voting "+
			"automatically after an ordinal, or in the next view", "view", e.View, "ordinal", e.Ordinal)
	}
	o.views.note(e)
	if o.observe != nil {
		o.observe(now, *e)
	}
}

// dropped counts a message of a peer that is not looked at.
func (o *outlet) dropped(peer group.ID, why trace.Reason) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.drops[dropKey{peer, why}]++
}

// sayLost tells people, once, that a replica can no longer be helped by this one.
func (o *outlet) sayLost(e *trace.Event) {
	if o.lost.Has(e.Peer) {
		return
	}
	o.lost = o.lost.With(e.Peer)
	o.log.Warn("a peer is so far behind that this replica no longer holds the ordinals it needs; limits.history sets "+
		"how many are kept", "replica", e.Peer.String(), "needs_ordinal", e.Ordinal)
}

// history is the last events, the oldest first, for people.
func (o *outlet) history() []string {
	var lines []string
	for i := max(0, o.eventAt-remembered); i < o.eventAt; i++ {
		lines = append(lines, o.events[i%remembered].String())
	}
	return lines
}
