package sim

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/attack/generate"
)

// generated is the name of the generated adversary among the attacks of a replica; see Options.Generated.
const generated = "generated"

// generatedPlan says how the generated adversaries of a run attack.
type generatedPlan struct {
	from   stage           // the first in which they attack
	budget int             // of messages that each adds in a stage
	spray  bool            // see generate.Adversary.Spray
	source generate.Source // of all their choices; nil: each has a random stream that the seed fixes

	rest    time.Duration // see world.restDelay
	crashes int           // of the adversaries' own cores
}

// drawTolerant returns the plan of a seed or, if that is unsuitable, of a seed derived from it. The group must tolerate
// a Byzantine replica and replace leaders. Groups of more than seven are left out because they take long.
func drawTolerant(seed uint64) *plan {
	for {
		if p := draw(seed); p.group.F() > 0 && p.group.N() <= 7 && p.judged && !p.quiet {
			return p
		}
		seed = scramble(seed + 1)
	}
}

// drawGenerated makes f replicas generated adversaries. They also have the scripted attacks in scripted. In half of
// the runs they wait until updates are checked against the latency bound, and one of them usually leads until then.
func drawGenerated(rng *rand.Rand, p *plan, scripted []string) {
	p.generated = &generatedPlan{from: choose(rng, raging, serving), budget: choose(rng, 300, 1000, 3000)}
	p.serve.latent, p.serve.rounds = false, max(16, 4*p.serve.rounds)
	leader := p.group.Leader(choose[uint64](rng, 1, 1, 2, 3))
	if p.generated.from == serving {
		leader = p.group.Leader(choose[uint64](rng, 1, 1, 1, 1, 1, 2))
		p.withoutFaults(rng)
	}
	chosen, recon := group.SetOf(leader), span(rng, 0, choose(rng, 0, 5*p.net.latencyMax))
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
	p.net.loss, p.net.hiccup, p.net.cuts, p.net.targets = 0, 0, nil, nil
	p.net.hiccupMax, p.absence, p.limits.Recon = p.net.latencyMax, absence{}, true
	p.stormEnd = min(p.stormEnd, clock.Instant(20*p.net.latencyMax))
	p.work.submissions = slices.DeleteFunc(p.work.submissions, func(s submission) bool { return s.at > p.stormEnd })
	down := choose(rng, 0, p.group.K())
	for i := range p.replicas {
		r := &p.replicas[i]
		if r.pauses, r.crash = nil, clock.Never; i >= len(p.replicas)-down {
			r.crash = 0
		}
	}
}

// unrestrained returns the setup of a generated adversary. Its core has far wider windows than those of correct
// replicas, and makes a request of every update. Its messages are still signed and decoded as theirs are.
func (s setup) unrestrained() *setup {
	c := s.cluster
	c.Limits.InFlight, c.Limits.RequestUpdates = 4*s.wire.Lane, 1
	if s.survivesOverruns() {
		c.Limits.OrdinalWindow = 4 * s.wire.Window
	}
	if shared, err := host.NewShared(c); err == nil { // it has accepted the same cluster with other limits
		s.shared = shared.Scaled(s.scale)
	}
	return &s
}

// survivesOverruns reports whether replicas ask again for ordinals beyond their window. The frozen core of rules 1
// does not (docs/security/threat-model.md), so the adversary leaves that known fault alone.
func (s *setup) survivesOverruns() bool { return s.rules.Number > 1 }

// attackerClient is the number of the first client whose key the generated adversaries have.
const attackerClient = 2000

// wrapGenerated puts the generated adversaries around the cores of the Byzantine replicas.
func (w *world) wrapGenerated() {
	p := w.plan
	w.scrutiny = 256 // as often as under a scripted flood
	cfg := generate.Config{Group: p.group, Epoch: epoch, Limits: p.limits, Wire: w.setup.wire}
	cfg.Sign = func(id group.ID, m wire.Message) *wire.Envelope {
		env := w.nodes[id.Index()].sign([]effect.Send{{Msg: m}})[0]
		w.ledger.said(env)
		return env
	}
	cfg.SignUpdate = func(u *wire.Update) {
		signed := []wire.Update{{Client: clientID(attackerClient + int(u.Client[0])), Seq: u.Seq, Payload: u.Payload}}
		w.signUpdates(signed)
		*u = signed[0]
	}
	for _, n := range w.nodes {
		if !n.correct() {
			cfg.Keys = cfg.Keys.With(n.id)
		}
	}
	for id := range cfg.Keys.All() {
		if cfg.Self, cfg.Source = id, p.generated.source; cfg.Source == nil {
			cfg.Source = rand.New(rand.NewPCG(w.options.Seed, 600+uint64(id)))
		}
		n := w.nodes[id.Index()]
		pace := generate.Pace{Delay: max(p.net.latencyMax, time.Millisecond), Repeat: p.round() / 2,
			Bursts: w.setup.survivesOverruns()}
		n.host.Wrap(func(m core.Machine) core.Machine {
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
		s.world.note(s.world.now, "loses its core", s.world.stepping, 0, nil)
	}
}

// restDelay is how much longer a replica that is late may take to catch up. It is 0 unless a peer has dropped ordinals
// that the replica lacks and that no stable checkpoint covers. A leader that proposes in bursts can cause that. Correct
// replicas then skip different checkpoints, and make a common one only after up to ten idle seconds; see host.settle.
func (w *world) restDelay() time.Duration {
	g := w.plan.generated
	if g == nil || w.plan.limits.CheckpointOrdinals == 0 {
		return 0
	}
	for _, n := range w.nodes {
		for _, peer := range w.nodes {
			if s := peer.status(); n.live() && peer.live() && s.Collected > max(n.at, s.Stable) {
				g.rest = w.plan.stretch(10 * time.Second)
			}
		}
	}
	return g.rest
}
