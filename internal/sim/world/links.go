package world

import (
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/lab/transport/emulate/wan"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/sim/kernel"
)

// congestion is what a message may wait for bottlenecks, at most, in a world that is quiet: the demands of such a world are made
// of delays, and this is added to each.
const congestion = 150 * time.Millisecond

// newLinks returns emulated links, which replace the drawn latencies. The faults of the network act on a message before
// it reaches them.
func newLinks(w *world, p wan.Profile, seed uint64) (*kernel.Links, error) {
	return kernel.NewLinks(kernel.LinkPlan{
		Profile: p, Replicas: w.plan.group.N(), Seed: seed, Datagrams: true, Now: &w.now, Queue: &w.queue,
		Crashed: func(id group.ID) bool { return len(w.nodes) > 0 && w.nodes[id.Index()].crashed != clock.Never },
		Arrive:  func(at clock.Instant, e kernel.Event) { w.receive(at, &e) },
		Fail:    func(err error) { w.fail("%v", err) },
	})
}

// emulate makes the plan one of a network of this profile: its latencies are the links', and far apart replicas get the timers of
// a wide-area network, those that leaders are judged by included.
func (p *plan) emulate(profile *wan.Profile) {
	longest := profile.Slowest(p.group.N())
	p.net.LatencyMin, p.net.LatencyMax, p.net.TimelyMax = 0, longest+congestion, longest+congestion
	p.net.HiccupMax += p.net.LatencyMax
	node := config.WAN()
	if longest < time.Millisecond {
		node = config.LAN()
	} else {
		p.pacing.Flood = 0 // as in the daemon, which floods no proposal between sites
	}
	p.limits.EagerBytes = node.Queues.RequestBytes
	t, s := node.Timing, node.Suspect
	for i := range p.replicas {
		r := &p.replicas[i]
		stall := r.timing.Suspect.MaxStall
		r.timing = core.Timing{
			Request: t.Request, Ack: t.Ack, Summary: t.Summary, Matrix: t.Matrix, Propose: t.Propose, Retransmit: t.Retransmit, Fetch: t.Fetch,
		}
		if p.judged {
			r.timing.Suspect = core.Suspect{KLat: int(s.KLat * 1000), Ping: s.Ping, Check: s.Check, Window: s.Window, MaxStall: stall}
		}
	}
	if p.judged {
		p.setLimits()
	}
}
