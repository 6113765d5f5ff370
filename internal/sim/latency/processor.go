package latency

import (
	"time"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/crypto/sign"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/experiment"
)

// processor is the one CPU of a replica's process. It works in rounds, like the loop of a real replica: it verifies a
// share of each peer's messages, steps the host with them, and then signs and sends the output as one batch.
type processor struct {
	meter  *experiment.Meter
	filter *sign.Judge
	resume func() // continues after the current phase
	phase  phase
	debt   time.Duration // CPU time that the next phase takes in addition

	reportAt clock.Instant // when the core is next told the ages of the queues

	lanes   [len(quanta)][]lane // by kind of lane and peer
	waiting int                 // messages in lanes
	inputs  []func(now clock.Instant)
	jobs    []job
	heard   []heard    // verified in this round
	outbox  []outgoing // signed in this round
}

type phase uint8

const (
	idle phase = iota
	verifying
	sending
)

// lane is the unverified messages of one peer and class, as in sign.Pool.
type lane struct {
	queue  []arrival
	bytes  int
	credit time.Duration
}

type arrival struct {
	env *wire.Envelope
	at  clock.Instant
}

// queueAges is what the loop of a real replica measures for a peer.
func (s *replica) queueAges(peer group.ID) core.QueueAges {
	age := func(kind wire.Class) time.Duration {
		if queue := s.lanes[kind][peer.Index()].queue; len(queue) > 0 {
			return s.run.now.Sub(queue[0].at)
		}
		return 0
	}
	return core.QueueAges{Votes: max(age(wire.Timely-1), age(wire.Bounded-1)),
		Data: max(age(wire.Recon-1), age(wire.Class(wire.Classes))), Unsent: s.port.QueueAge(s.run.now, int(peer))}
}

// quanta is the CPU time of a lane in one round, in signature verifications: for each class, and then for BOUNDED
// requests. sign.Pool also favours the leader and lets catch-up messages bypass a backlog, which this model omits.
var quanta = [wire.Classes + 1]time.Duration{16, 48, 4, 4, 16}

type heard struct {
	env  *wire.Envelope
	from group.ID
}

type outgoing struct {
	effect.Send
	env *wire.Envelope
}

// job is erasure coding. A round includes one.
type job struct {
	cost time.Duration
	done func()
}

func newProcessor(s *replica, meter *experiment.Meter, filter *sign.Judge) *processor {
	p, process := &processor{meter: meter, filter: filter}, s.Driver
	for class := range p.lanes {
		p.lanes[class] = make([]lane, s.Setup.Group.N())
	}
	p.resume = func() {
		if !process.Ended {
			s.advance()
		}
	}
	return p
}

func (p *processor) charge(cost time.Duration) { p.debt += cost }

// Step queues an input for the next round.
func (s *replica) Step(input func(now clock.Instant)) {
	s.inputs = append(s.inputs, input)
	s.charge(s.run.costs.Step)
	s.beginRound()
}

// receive queues a message. It is lost if both the lane and the sender's queue behind it would be full.
func (s *replica) receive(from group.ID, p packet) {
	l, node := &s.lanes[p.class-1][from.Index()], &s.run.plan.node
	if p.class == wire.Bounded && p.env.Kind.Yields() {
		l = &s.lanes[wire.Classes][from.Index()]
	}
	if s.Ended || l.bytes > node.Queues.IngressBytes+node.Network.BudgetBytes {
		return
	}
	l.queue, l.bytes = append(l.queue, arrival{p.env, s.run.now}), l.bytes+len(p.env.Raw)
	s.waiting++
	s.beginRound()
}

// labour queues a job of the core.
func (s *replica) labour(j *effect.Job, done func()) {
	s.jobs = append(s.jobs, job{s.run.costs.OfJob(j), done})
}

// beginRound starts a round if the CPU is idle and there is work.
func (s *replica) beginRound() {
	if s.phase != idle {
		return
	}
	listens := s.waiting > 0 && !s.Host.Congested()
	if !listens && len(s.inputs)+len(s.jobs) == 0 {
		return
	}
	if s.phase = verifying; len(s.jobs) > 0 {
		s.charge(s.jobs[0].cost)
		s.jobs[0].done()
		s.jobs = s.jobs[1:]
	}
	for class := 0; listens && s.waiting > 0 && class < len(s.lanes); class++ {
		for i := range s.lanes[class] {
			if l := &s.lanes[class][i]; len(l.queue) > 0 {
				s.verify(l, group.FromIndex(i), quanta[class]*s.run.costs.VerifyReplica)
			}
		}
	}
	s.work()
}

// verify passes the share of a lane through the filters of package sign.
func (s *replica) verify(l *lane, from group.ID, quantum time.Duration) {
	for l.credit = min(0, l.credit) + quantum; l.credit > 0 && len(l.queue) > 0; s.waiting-- {
		env := l.queue[0].env
		if l.queue[0].env, l.bytes = nil, l.bytes-len(env.Raw); len(l.queue) == 1 {
			l.queue = l.queue[:0]
		} else {
			l.queue = l.queue[1:]
		}
		switch checked, why := s.filter.Check(from, env); {
		case why == 0:
			s.heard = append(s.heard, heard{checked, from})
		case why != sign.Superseded && !s.run.plan.byzantine.Has(from):
			s.Fail("%s refused a %s from %s: %v", s.id, env.Kind, from, why)
		}
		cost := s.run.costs.OfFrame(len(env.Raw)) + s.meter.Take(&s.run.costs) + s.run.costs.Step
		l.credit -= cost
		s.charge(cost)
	}
}

// work lets the CPU time pass that has been charged. The slow replica has one core of the cost model, which is the
// least that the default rates assume, and the others have twice its speed.
func (s *replica) work() {
	cost := s.debt + s.meter.Take(&s.run.costs)
	switch s.debt = 0; {
	case s.byzantine:
		cost = 1
	case s.id != s.run.plan.slow:
		cost /= 2
	}
	s.run.at(s.run.now.Add(cost), s.resume)
}

// advance ends a phase of a round.
func (s *replica) advance() {
	if s.phase == verifying {
		s.Apply(s.stepHost)
		s.filter.SetNeeds(s.core().Needs())
		if s.Arm(); len(s.outbox) > 0 {
			s.phase = sending
			s.work()
			return
		}
	}
	for i := range s.outbox {
		s.transmit(&s.outbox[i])
	}
	s.outbox, s.phase = s.outbox[:0], idle
	s.beginRound()
}

func (s *replica) stepHost(now clock.Instant) {
	if now >= s.reportAt {
		s.reportAt = now.Add(s.run.plan.node.Timing.Fetch / 4)
		s.core().SetQueues(s.queueAges)
	}
	for _, input := range s.inputs {
		input(now)
	}
	for _, m := range s.heard {
		s.Host.Hear(now, m.env, m.from)
	}
	s.inputs, s.heard = s.inputs[:0], s.heard[:0]
}

// Send queues messages until the end of the round.
func (s *replica) Send(sends []effect.Send, signed []*wire.Envelope) {
	for i, env := range signed {
		if s.byzantine && !s.decodes(env) {
			continue
		}
		if sends[i].Msg != nil {
			s.Setup.Verifier.Remember(env)
		}
		s.charge(s.run.costs.OfFrame(len(env.Raw)) + s.run.costs.Frame*time.Duration(sends[i].To.Without(s.id).Len()-1))
		s.outbox = append(s.outbox, outgoing{sends[i], env})
	}
}

// decodes reports whether receivers can decode a message. They share the sender's envelope instead of decoding it. The
// adversary builds requests within the limits, and hashing them again would be much of a run's cost.
func (s *replica) decodes(env *wire.Envelope) bool {
	if env.Kind == wire.KindPreorderRequest {
		return true
	}
	_, err := s.Setup.Wire.Decode(env.Raw)
	return err == nil
}

func (s *replica) transmit(m *outgoing) {
	env, said := m.env, m.Msg
	for to := range m.To.Without(s.id).All() {
		s.offer(to, env.Kind.Yields(), len(env.Raw), packet{env: env, class: m.Class})
	}
	if m.To.Has(s.id) {
		s.Step(func(now clock.Instant) { s.Host.Own(now, env, said) })
	}
}

func (s *replica) offer(to group.ID, yields bool, bytes int, p packet) {
	s.port.OfferStream(s.run.now, int(to), p.class, yields, bytes, p)
	s.portAt = s.port.Next()
}
