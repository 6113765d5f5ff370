package node

import (
	"log/slog"

	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/apply/reply"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/trace"
	"github.com/primebft/prime/internal/server/checkpoints"
	"github.com/primebft/prime/internal/server/monitor"
	"github.com/primebft/prime/transport"
)

// outlet is where the effects of steps go. It belongs to the loop's goroutine.
type outlet struct {
	net         transport.Transport
	egress      *egress
	jobs        *jobQueue
	executed    *mailbox[effect.Delivery]
	backlog     func() int // bytes of records that the application has not taken and will be given
	limit       int        // bytes of executed updates that may wait to be recorded before the loop holds back
	replies     *reply.Store
	checkpoints *checkpoints.Service
	host        *host.Host
	monitor     *monitor.Monitor
	diverged    func(*effect.Divergence) // this replica is wrong: called once
	log         *slog.Logger

	lots      byPriority // spare memory
	convicted [group.MaxReplicas]*conviction
	excluded  func(why string) // this replica is proven faulty: called once

}

// reasonShare is why a message is not given to the core.
const reasonShare trace.Reason = "more than its share of the log"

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
		o.replies.Refuse(out.Refused)
	}
	o.checkpoints.Handle(o.host, out)
	if out.Diverged != nil {
		o.diverged(out.Diverged)
	}
	o.monitor.Output(now, out)
	for i := range out.Evidence {
		o.convict(&out.Evidence[i])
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
	}
	o.checkpoints.Executed(o.host, executed)
	o.monitor.Executed(executed)
	o.executed.put(weight, executed...)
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
