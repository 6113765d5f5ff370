package latency

import (
	"slices"
	"time"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/kernel"
)

// smallBytes is the payload of most updates, as in the paper's experiments.
const smallBytes = 512

// startLoad schedules the clients. They do not wait for results, so a stall does not reduce the number of its samples.
func (r *run) startLoad() {
	p, rng := r.plan, stream(r.options.Seed, loadStream)
	correct, end := slices.Collect(p.correct().All()), clock.Instant(p.length)
	payload := make([]byte, r.setup.Wire.UpdateBytes)
	r.repeat(0, end, func() time.Duration {
		r.replicas[kernel.Choose(rng, correct...).Index()].submit(1, payload[:smallBytes])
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
		if s := r.replicas[kernel.Choose(rng, running...).Index()]; r.judge.outstanding(s.id) < 8*p.burst {
			s.submit(p.burst, payload)
		}
		return max(o.until.Sub(o.from)/time.Duration(bursts), 2*p.small)
	})
}

// repeat calls do at the intervals that it returns.
func (r *run) repeat(from, until clock.Instant, do func() time.Duration) {
	if from < until {
		r.at(from, func() { r.repeat(from.Add(do()), until, do) })
	}
}

// submit gives a running replica updates of its client.
func (s *replica) submit(count int, payload []byte) {
	if s.Ended {
		return
	}
	updates := make([]wire.Update, count)
	for i := range updates {
		updates[i] = wire.Update{Client: kernel.ClientID(s.id.Index()), Seq: s.run.judge.accept(s.id), Payload: payload}
	}
	s.charge(time.Duration(count) * s.run.costs.OfFrame(len(payload)))
	s.Give(core.Input{Submit: updates})
}
