package world

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/attack/generate"
	"github.com/primebft/prime/internal/sim/kernel"
)

// generated is the name of the generated adversary among the attacks of a replica; see Options.Generated.
const generated = "generated"

// generatedPlan says how the generated adversaries of a run attack.
type generatedPlan struct {
	from   stage           // the first in which they attack
	budget int             // of messages that each adds in a stage
	spray  bool            // see generate.Adversary.Spray
	source generate.Source // of all their choices; nil: each has a random stream that the seed fixes

	crashes int // of the adversaries' own cores
}

// drawTolerant returns the plan of a seed or, if that is unsuitable, of a seed derived from it. The group must tolerate
// a Byzantine replica and replace leaders. Groups of more than seven are left out because they take long.
func drawTolerant(seed uint64) *plan {
	for {
		if p := draw(seed); p.group.F() > 0 && p.group.N() <= 7 && p.judged && !p.quiet {
			return p
		}
		seed = kernel.Scramble(seed + 1)
	}
}

// drawGenerated makes f replicas generated adversaries. They also have the scripted attacks in scripted. In half of
// the runs they wait until updates are checked against the latency bound, and one of them usually leads until then.
func drawGenerated(rng *rand.Rand, p *plan, scripted []string) {
	p.generated = &generatedPlan{from: kernel.Choose(rng, raging, serving), budget: kernel.Choose(rng, 300, 1000, 3000)}
	p.serve.latent, p.serve.rounds = false, max(16, 4*p.serve.rounds)
	leader := p.group.Leader(kernel.Choose[uint64](rng, 1, 1, 2, 3))
	if p.generated.from == serving {
		leader = p.group.Leader(kernel.Choose[uint64](rng, 1, 1, 1, 1, 1, 2))
		p.withoutFaults(rng)
	}
	chosen, recon := group.SetOf(leader), kernel.Span(rng, 0, kernel.Choose(rng, 0, 5*p.net.LatencyMax))
	for chosen.Len() < p.group.F() {
		chosen = chosen.With(pick(rng, p.group.All()))
	}
	for i := range p.replicas {
		r := &p.replicas[i]
		r.timing.Recon = max(r.timing.Recon, recon) // the presets also wait for several message delays
		if r.attacks = nil; !chosen.Has(group.FromIndex(i)) {
			continue
		}
		r.attacks, r.crash = append(slices.Clone(scripted), generated), clock.Never
		if t := &r.timing; rng.IntN(2) == 0 {
			t.Request, t.Ack, t.Summary, t.Matrix, t.Propose = 0, 0, 0, 0, 0
		}
	}
	if chosen.Has(p.absence.who) {
		p.absence = absence{}
	}
	p.setLimits()
}

// withoutFaults makes the fault phase short and uneventful, so that the first leader keeps its place. In half of the
// runs k replicas are down, so that a quorum needs every other correct one.
func (p *plan) withoutFaults(rng *rand.Rand) {
	p.net.Loss, p.net.Hiccup, p.net.Cuts, p.net.Targets = 0, 0, nil, nil
	p.net.HiccupMax, p.absence, p.limits.Recon = p.net.LatencyMax, absence{}, true
	p.stormEnd = min(p.stormEnd, clock.Instant(20*p.net.LatencyMax))
	p.work.submissions = slices.DeleteFunc(p.work.submissions, func(s submission) bool { return s.at > p.stormEnd })
	down := kernel.Choose(rng, 0, p.group.K())
	for i := range p.replicas {
		r := &p.replicas[i]
		if r.pauses, r.crash = nil, clock.Never; i >= len(p.replicas)-down {
			r.crash = 0
		}
	}
}

// attackerClient is the number of the first client whose key the generated adversaries have.
const attackerClient = 2000

// wrapGenerated puts the generated adversaries around the cores of the Byzantine replicas.
func (w *world) wrapGenerated() {
	p := w.plan
	w.scrutiny = 256 // as often as under a scripted flood
	cfg := generate.Config{Group: p.group, Epoch: kernel.FirstEpoch, Limits: p.limits, Wire: w.setup.Wire}
	cfg.Sign = func(id group.ID, m wire.Message) *wire.Envelope {
		env := w.nodes[id.Index()].Sign([]effect.Send{{Msg: m}})[0]
		w.ledger.said(env)
		return env
	}
	cfg.SignUpdate = func(u *wire.Update) {
		signed := []wire.Update{{Client: kernel.ClientID(attackerClient + int(u.Client[0])), Seq: u.Seq, Payload: u.Payload}}
		w.signUpdates(signed)
		*u = signed[0]
	}
	cfg.Keys = p.byzantine()
	for id := range cfg.Keys.All() {
		if cfg.Self, cfg.Source = id, p.generated.source; cfg.Source == nil {
			cfg.Source = rand.New(rand.NewPCG(w.options.Seed, 600+uint64(id)))
		}
		n := w.nodes[id.Index()]
		pace := generate.Pace{Delay: max(p.net.LatencyMax, time.Millisecond), Repeat: p.round() / 2,
			Bursts: w.setup.SurvivesOverruns()}
		n.Host.Wrap(func(m core.Machine) core.Machine {
			return &staged{Adversary: generate.NewAdversary(generate.NewGenerator(cfg), m, pace), world: w,
				next: p.generated.from}
		})
	}
}

// staged lets a generated adversary begin a new attack in each stage of a run.
type staged struct {
	*generate.Adversary
	world *world
	next  stage // in which the next attack begins
}

// Step implements core.Machine.
func (s *staged) Step(now clock.Instant, in core.Input, out *effect.Output) {
	if at, p := s.world.calm.stage, s.world.plan.generated; at >= s.next && at <= serving {
		if s.next = at + 1; p.spray {
			s.Spray(p.budget)
		} else {
			s.Attack(p.budget)
		}
	}
	crashed := s.Crashed()
	if s.Adversary.Step(now, in, out); s.Crashed() != crashed {
		s.world.plan.generated.crashes++
		s.world.note(s.world.now, "loses its protocol core", s.world.stepping, 0, nil)
	}
}
