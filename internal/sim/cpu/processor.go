package cpu

import (
	"slices"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/crypto/sign"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/driver"
)

// Process is the replica that runs on a Processor.
type Process interface {
	// Listening reports whether the replica takes messages from its peers.
	Listening() bool
	// Refused reports an invalid message.
	Refused(from group.ID, env *wire.Envelope, why error)
	// Handle steps the replica with the inputs and messages of a round, and passes its output to Processor.Send.
	Handle(inputs []func(now clock.Instant), messages []Message)
	// Transmit gives a signed message to the network.
	Transmit(s *effect.Send, env *wire.Envelope)
	// Busy calls Processor.Advance after some time.
	Busy(d time.Duration)
}

// Processor is the CPU of one process. It works in rounds, like the loop of a real replica: it verifies a share of each
// peer's messages, steps the replica with them, and then signs and sends the output as one batch.
type Processor struct {
	Costs    Costs
	Cores    int // divide the time of all work
	Meter    *Meter
	Verifier *sign.Verifier
	Filter   *sign.Judge

	process Process
	phase   phase
	debt    time.Duration // CPU time that the next phase takes in addition

	lanes     [len(quanta)][]lane // by kind of lane and peer
	laneBytes int                 // the capacity of a lane, and of the sender's queue behind it
	waiting   int                 // messages in lanes
	inputs    []func(now clock.Instant)
	jobs      []job
	verified  []Message  // in this round
	outbox    []outgoing // signed in this round
}

type phase uint8

const (
	idle phase = iota
	verifying
	sending
)

// quanta is the CPU time of a lane in one round, in signature verifications: for each class, and then for BOUNDED
// requests. sign.Pool also favours the leader and lets catch-up messages bypass a backlog, which this model omits.
var quanta = [wire.Classes + 1]time.Duration{16, 48, 4, 4, 16}

// slice is how many client signatures of one message are verified before other lanes get their turn.
const slice = 16

// lane is the unverified messages of one peer and class, as in sign.Pool.
type lane struct {
	queue  []Message
	bytes  int
	credit time.Duration

	checked *wire.Envelope // the first message, unless it was refused
	unpaid  time.Duration  // the number of its client signatures that are not charged yet
}

// Message is a message from a peer.
type Message struct {
	Env     *wire.Envelope
	From    group.ID
	arrived clock.Instant
}

type outgoing struct {
	effect.Send
	env *wire.Envelope
}

type job struct {
	cost time.Duration
	done func()
}

// New returns an idle processor. The process must sign with its Meter, and verify with its Verifier.
func New(process Process, s *driver.Setup, node *config.Node, costs Costs, cores int) *Processor {
	p := &Processor{Costs: costs, Cores: cores, Meter: &Meter{Scheme: s.Scheme}, process: process,
		laneBytes: node.Queues.IngressBytes + node.Network.BudgetBytes}
	p.Meter.replicas = make(map[wire.ClientID]bool)
	for id := range s.Group.All().All() {
		p.Meter.replicas[wire.ClientID(s.Keyring.PublicKey(id))] = true
	}
	p.Verifier = s.Shared.Verifier(s.Keyring, p.Meter, node.Crypto.Cache)
	p.Filter = sign.NewJudge(p.Verifier, s.Group.N())
	for i := range p.lanes {
		p.lanes[i] = make([]lane, s.Group.N())
	}
	return p
}

// Charge adds CPU time to the next phase.
func (p *Processor) Charge(cost time.Duration) { p.debt += cost }

// Execute charges for an ordinal.
func (p *Processor) Execute(d *effect.Delivery) {
	p.Charge(p.Costs.Execute * time.Duration(len(d.Updates)+len(d.Dropped)))
}

// TakeDebt returns and cancels the CPU time that has been charged and has not passed.
func (p *Processor) TakeDebt() (debt time.Duration) {
	debt, p.debt = p.debt+p.Meter.Take(&p.Costs), 0
	return debt
}

// Input queues an input for the next round.
func (p *Processor) Input(input func(now clock.Instant)) {
	p.inputs = append(p.inputs, input)
	p.Charge(p.Costs.Step)
	p.beginRound()
}

// Receive queues a message, or drops it if its lane is full.
func (p *Processor) Receive(now clock.Instant, from group.ID, class wire.Class, env *wire.Envelope) {
	l := &p.lanes[class-1][from.Index()]
	if class == wire.Bounded && env.Kind.Yields() {
		l = &p.lanes[wire.Classes][from.Index()]
	}
	if l.bytes <= p.laneBytes {
		l.queue, l.bytes = append(l.queue, Message{env, from, now}), l.bytes+len(env.Raw)
		p.waiting++
		p.beginRound()
	}
}

// Job queues erasure coding. A round includes one job.
func (p *Processor) Job(j *effect.Job, done func()) {
	p.jobs = append(p.jobs, job{p.Costs.OfJob(j), done})
}

// Send queues a signed message until the end of the round.
func (p *Processor) Send(self group.ID, s effect.Send, env *wire.Envelope) {
	if s.Msg != nil {
		p.Verifier.Remember(env)
	}
	p.Charge(p.Costs.OfFrame(len(env.Raw)) + p.Costs.Frame*time.Duration(s.To.Without(self).Len()-1))
	p.outbox = append(p.outbox, outgoing{s, env})
}

// QueueAges returns how long the oldest unverified messages of a peer have waited.
func (p *Processor) QueueAges(now clock.Instant, peer group.ID) core.QueueAges {
	age := func(kind wire.Class) time.Duration {
		if queue := p.lanes[kind][peer.Index()].queue; len(queue) > 0 {
			return now.Sub(queue[0].arrived)
		}
		return 0
	}
	return core.QueueAges{Votes: max(age(wire.Timely-1), age(wire.Bounded-1)),
		Data: max(age(wire.Recon-1), age(wire.Class(wire.Classes)))}
}

// beginRound starts a round if the CPU is idle and there is work.
func (p *Processor) beginRound() {
	if p.phase != idle {
		return
	}
	listening := p.waiting > 0 && p.process.Listening()
	if !listening && len(p.inputs)+len(p.jobs) == 0 {
		return
	}
	if p.phase = verifying; len(p.jobs) > 0 {
		p.Charge(p.jobs[0].cost)
		p.jobs[0].done()
		p.jobs = p.jobs[1:]
	}
	for kind := 0; listening && p.waiting > 0 && kind < len(p.lanes); kind++ {
		for i := range p.lanes[kind] {
			if l := &p.lanes[kind][i]; len(l.queue) > 0 {
				p.verify(l, quanta[kind]*max(p.Costs.VerifyReplica, time.Microsecond))
			}
		}
	}
	p.work()
}

// verify spends the share of a lane. As in sign.Pool, the signatures of clients are verified in slices, and each takes
// as much of the share as a replica's, although it takes more time.
func (p *Processor) verify(l *lane, quantum time.Duration) {
	for l.credit = min(0, l.credit) + quantum; l.credit > 0 && len(l.queue) > 0; {
		m := l.queue[0]
		if l.unpaid == 0 {
			p.check(l, m)
		}
		n := min(l.unpaid, slice)
		l.credit -= n * p.Costs.VerifyReplica
		p.Charge(n * p.Costs.Verify)
		if l.unpaid -= n; l.unpaid > 0 {
			continue
		}
		if p.waiting--; l.checked != nil {
			p.verified = append(p.verified, Message{Env: l.checked, From: m.From})
		}
		if l.queue[0].Env, l.checked, l.bytes = nil, nil, l.bytes-len(m.Env.Raw); len(l.queue) == 1 {
			l.queue = l.queue[:0]
		} else {
			l.queue = l.queue[1:]
		}
	}
}

// check passes a message through the filters of package sign, and charges for all but the signatures of clients.
func (p *Processor) check(l *lane, m Message) {
	before := p.Meter.Clients
	checked, why := p.Filter.Check(m.From, m.Env)
	if why != 0 && why != sign.Superseded {
		p.process.Refused(m.From, m.Env, why)
	}
	l.checked, l.unpaid = checked, time.Duration(p.Meter.Clients-before)
	cost := p.Costs.OfFrame(len(m.Env.Raw)) + p.Meter.Take(&p.Costs) + p.Costs.Step - l.unpaid*p.Costs.Verify
	l.credit -= cost
	p.Charge(cost)
}

func (p *Processor) work() { p.process.Busy(p.TakeDebt() / time.Duration(p.Cores)) }

// Flush gives the process the queued inputs and the verified messages at once.
func (p *Processor) Flush() {
	handled := len(p.inputs) // the process may add more
	p.process.Handle(p.inputs, p.verified)
	p.inputs, p.verified = slices.Delete(p.inputs, 0, handled), p.verified[:0]
}

// Advance ends a phase of a round.
func (p *Processor) Advance() {
	if p.phase == verifying {
		if p.Flush(); len(p.outbox) > 0 {
			p.phase = sending
			p.work()
			return
		}
	}
	for i := range p.outbox {
		p.process.Transmit(&p.outbox[i].Send, p.outbox[i].env)
	}
	p.outbox, p.phase = p.outbox[:0], idle
	p.beginRound()
}
