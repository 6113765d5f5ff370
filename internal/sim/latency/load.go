package latency

import (
	"slices"
	"time"

	"github.com/primebft/prime/internal/conf/capacity"
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/cluster"
	"github.com/primebft/prime/internal/sim/kernel"
)

// smallBytes is the payload of most updates at a light load, as in the paper's experiments.
const smallBytes = 512

// leastPayload is the payload for which prime config check reports a number of updates.
const leastPayload = 300

// burstRate returns the bytes per second of the bursts.
func (p *plan) burstRate(updateBytes int) int {
	return int(time.Duration(p.burst*updateBytes) * time.Second / p.large)
}

// charge returns what an update counts against limits.origin_rate.
func (p *plan) charge(payload int) int { return wire.UpdateCharge(payload, p.secure) }

// setLoad chooses the small updates so that, with the bursts, each correct replica has the load on average.
func (p *plan) setLoad(l capacity.Load, updateBytes int) {
	origins := p.correct().Len()
	bytes := origins*l.Bytes - p.burstRate(updateBytes)
	p.payload = max(leastPayload, bytes/(origins*l.Updates)-p.charge(0))
	p.small = time.Duration(p.charge(p.payload)) * time.Second / time.Duration(bytes)
}

// startLoad schedules the clients. They do not wait for results, so a stall does not reduce the number of its samples.
func (r *run) startLoad() {
	p, rng := r.plan, cluster.Stream(r.Seed, loadStream)
	correct, end := slices.Collect(p.correct().All()), clock.Instant(p.length)
	payload := make([]byte, r.epoch.Wire.UpdateBytes)
	r.repeat(0, end, func() time.Duration {
		r.replicas[kernel.Choose(rng, correct...).Index()].submit(1, payload[:p.payload])
		return kernel.Span(rng, 0, 2*p.small)
	})
	r.repeat(clock.Instant(p.large/4), end, func() time.Duration {
		r.replicas[kernel.Choose(rng, correct...).Index()].submit(p.burst, payload)
		return p.large
	})
	if !p.exhausts() {
		return
	}
	// These clients do wait, because the cluster may have no quorum during the outage.
	o, bursts := p.outage, p.node.Queues.HistoryBytes*5/4/(p.burst*len(payload))
	running := slices.Collect(p.correct().Without(o.replica).All())
	r.repeat(o.from, o.until, func() time.Duration {
		if s := r.replicas[kernel.Choose(rng, running...).Index()]; r.checker.outstanding(s.ID) < 8*p.burst {
			s.submit(p.burst, payload)
		}
		return max(o.until.Sub(o.from)/time.Duration(bursts), 2*p.small)
	})
}

// repeat calls do at the intervals that it returns.
func (r *run) repeat(from, until clock.Instant, do func() time.Duration) {
	if from < until {
		r.At(from, func() { r.repeat(from.Add(do()), until, do) })
	}
}

// submit gives a running replica updates of its client.
func (s *replica) submit(count int, payload []byte) {
	if s.Ended {
		return
	}
	updates := make([]wire.Update, count)
	for i := range updates {
		updates[i] = wire.Update{Client: kernel.ClientID(s.ID.Index()), Seq: s.run.checker.accept(s.ID), Payload: payload}
		updates[i] = s.run.epoch.Signed(updates[i])
	}
	if s.run.plan.secure { // the client port verifies the signatures
		s.CPU.Charge(time.Duration(count) * s.CPU.Costs.Verify)
	}
	s.CPU.Charge(time.Duration(count) * s.CPU.Costs.OfFrame(len(payload)))
	s.Give(core.Input{Submit: updates})
}
