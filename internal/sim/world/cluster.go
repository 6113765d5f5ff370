package world

import (
	"crypto/ed25519"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/crypto/sign"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/check"
	"github.com/primebft/prime/internal/sim/driver"
	"github.com/primebft/prime/internal/sim/kernel"
)

// node is one replica of a plain run: its machine, its state in the checkers, and the scenario of its driver.
type node struct {
	*driver.Driver // of its current or last process
	world          *world
	plan           *replicaPlan
	crashed        clock.Instant   // Never while it lives
	ends           []clock.Instant // of its earlier lives
	at             uint64          // the last ordinal that it has executed, in this life
	answered       uint64          // the last ordinal whose results were checked since the last start
	disk           *disk           // nil: it is ephemeral
	stored         driver.CheckpointStore
	signFree       clock.Instant            // when its signer has time again
	workFree       clock.Instant            // when its worker is idle again
	repair         Repair                   // what it sends
	steps          int                      // taken
	idle           int                      // ticks in a row that did not move its deadline
	accepted       map[check.UpdateKey]bool // updates of clients that it took, and has not refused since
	own            uint64                   // its own requests that it has executed
	ownAt          map[uint64]clock.Instant // when, since the storm
}

// correct reports whether the node follows the protocol.
func (n *node) correct() bool { return len(n.plan.attacks) == 0 }

// live reports whether the node is correct and has not crashed.
func (n *node) live() bool { return n.correct() && n.crashed == clock.Never }

// liveNodes returns the nodes that are live.
func (w *world) liveNodes() []*node {
	return slices.DeleteFunc(slices.Clone(w.nodes), func(n *node) bool { return !n.live() })
}

// liveSet returns the IDs of the live nodes.
func (w *world) liveSet() (live group.Set) {
	for _, n := range w.liveNodes() {
		live = live.With(n.ID)
	}
	return live
}

// status is where the node says that it is.
func (n *node) status() core.Status {
	if s, ok := n.core().(interface{ Status() core.Status }); ok {
		return s.Status()
	}
	return core.Status{}
}

// build makes the nodes of a world.
func (w *world) build() error {
	p := w.plan
	incarnations := w.setup.Scale.Incarnations
	for i := range p.replicas {
		n := &node{world: w, plan: &p.replicas[i], crashed: clock.Never, accepted: map[check.UpdateKey]bool{},
			ownAt: map[uint64]clock.Instant{}}
		if err := w.begins(n, group.FromIndex(i)); err != nil {
			return err
		}
		w.nodes = append(w.nodes, n)
	}
	w.ledger = newLedger(p.group, kernel.FirstEpoch, incarnations)
	w.ledger.inFlight, w.ledger.floodBytes = uint64(p.limits.InFlight), p.floodBytes()
	w.ledger.lateVotes = feature.LateVotes.In(p.rules)
	w.promises = newPromises(w.ledger, w.fail)
	w.promises.warnings = feature.WideFastPath.In(w.plan.rules)
	w.views = w.promises.views
	w.checkpoints = newCheckpoints(w.options.Seed, p.group.N())
	w.promises.now = func() clock.Instant { return w.now }
	w.promises.pausedSince = func(id group.ID, since clock.Instant) time.Duration {
		return p.replicas[id.Index()].pausedBetween(since, w.now)
	}
	if window := p.replicas[0].timing.Suspect.Window; p.judged {
		var ping time.Duration // a little more than before is reported no later than this
		for i := range p.replicas {
			s := &p.replicas[i].timing.Suspect
			ping, window = max(ping, s.Ping), min(window, s.Window)
		}
		w.promises.remembers = window - window*time.Duration(p.drift())/kernel.Million - p.stretch(ping+ping/2)
	}
	limits := p.limits.SessionLimits(p.group.N())
	limits.PerKey = feature.SharedKeys.In(p.rules)
	w.history = newHistory(w.promises, newSessions(limits))
	if p.rules == 1 {
		w.history.table = &sessions1{most: uint64(p.limits.Sessions), window: uint64(p.limits.SessionWindow)}
	}
	w.history.honest, w.history.certificates = p.correct, p.certificates
	if feature.TransfersAtTimeZero.In(p.rules) {
		w.history.earliestMark = 1
	}
	for i := 0; p.noReplicaUpdates && i < len(w.keys); i++ {
		w.history.silent = append(w.history.silent, wire.ClientID(w.keys[i][ed25519.SeedSize:]))
	}
	return nil
}

// configure derives the setup and the keys of a run from its plan.
func (w *world) configure() (err error) {
	p, realKeys := w.plan, w.options.RealSignatures
	limits, scale := driver.ClusterLimits(p.limits)
	limits.ProposalRate = p.proposalRate()
	for i := range p.replicas {
		scale.Incarnations = append(scale.Incarnations, 1+uint32(i%3)) // any numbers, but they must not be mixed up
	}
	var c config.Cluster
	c, w.keys = driver.NewCluster(p.group, p.rules, limits, realKeys)
	c.NoReplicaUpdates = p.noReplicaUpdates
	if p.auth {
		c.Auth = config.AuthClient
	}
	if p.secure {
		c.Secure(w.clientKeys()...)
	}
	if p.threshold {
		c.Proof = config.ProofBLS
	}
	if w.shares, err = w.openShares(p.group); err != nil {
		return err
	}
	var scheme sign.Scheme = kernel.Checksum{}
	if realKeys {
		scheme = sign.Ed25519{}
	}
	if w.setup, err = driver.NewSetup(c, scale, scheme, w.shares[0]); err != nil {
		return err
	}
	w.setup.PartBytes = partBytes
	return nil
}

// proposalRate returns the lowest limits.proposal_rate that delays none of the plan's correct leaders.
func (p *plan) proposalRate() int {
	if !feature.Rates.In(p.rules) {
		return 0
	}
	shortest := time.Second
	for i := range p.replicas {
		if r := &p.replicas[i]; len(r.attacks) == 0 {
			shortest = min(shortest, r.timing.Propose/2)
		}
	}
	return int(time.Second/max(shortest, time.Microsecond)) + 1
}

// newDriver returns the driver for the next process of a node, with a new application.
func (w *world) newDriver(n *node, id group.ID) (*driver.Driver, error) {
	settings, queues := w.plan.settings(id, w.setup.Cluster)
	settings.Pacing, settings.Check = w.pacing(n), w.plan.check
	r, err := driver.New(n, w.setupOf(n), w.keys[id.Index()], settings, &n.stored)
	if err != nil {
		return nil, err
	}
	r.Crystal = n.plan.Crystal
	r.Signer.UseThreshold(w.shares[id])
	a := driver.NewApplication(w.newApp(n, int(id)), queues)
	if n.disk != nil {
		var previous *driver.Application
		if n.Driver != nil {
			previous = n.App
		}
		if err := a.KeepHistory(w.setup.Cluster.ApplicationVersion, previous); err != nil {
			return nil, err
		}
	}
	r.Attach(a)
	r.App.Slow = n.plan.slowApp && n.correct()
	return r, nil
}

// begins starts the first process of a node.
func (w *world) begins(n *node, id group.ID) (err error) {
	if w.plan.durable(id) {
		n.disk = w.newDisk(id)
	}
	if n.Driver, err = w.newDriver(n, id); err != nil {
		return err
	}
	if n.disk != nil {
		err = w.firstOpen(n)
	} else {
		err = n.Start()
	}
	if err == nil {
		err = w.substitute(n)
	}
	if err != nil {
		return err
	}
	if n.disk != nil {
		w.newTwin(n)
		w.hesitate(n)
		w.watch(n)
	}
	if !n.correct() {
		w.corrupt(n)
	}
	return nil
}

// substitute replaces the core of a node by the machine of a test, if there is one.
func (w *world) substitute(n *node) error {
	if w.machine == nil {
		return nil
	}
	other, err := w.machine(n.Setup.Shared.CoreConfig(n.Settings))
	if err == nil {
		n.Host.Wrap(func(core.Machine) core.Machine { return other })
	}
	return err
}

// corrupt gives a Byzantine node its attacks.
func (w *world) corrupt(n *node) {
	a := driver.Adversary{Attacks: n.plan.attacks, Pause: n.plan.timing.Retransmit/4 + time.Millisecond,
		Rand:   rand.New(rand.NewPCG(w.options.Seed, 100+uint64(n.ID))),
		Allies: w.plan.byzantine(),
		Ally:   func(id group.ID) *driver.Driver { return w.nodes[id.Index()].Driver },
		Signed: func(env *wire.Envelope) { w.ledger.said(env) }}
	correct := n.Host.Machine()
	n.Corrupt(a)
	if w.plan.serve.latent {
		n.Host.Wrap(func(m core.Machine) core.Machine {
			return &latent{correct: correct, attacker: m, wakes: func() bool { return w.calm.stage > probing }}
		})
	}
}

// latent is an attacker that behaves until its time has come.
type latent struct {
	correct, attacker core.Machine
	wakes             func() bool
}

func (l *latent) machine() core.Machine {
	if l.wakes() {
		return l.attacker
	}
	return l.correct
}

// Step implements core.Machine.
func (l *latent) Step(now clock.Instant, in core.Input, out *effect.Output) {
	l.machine().Step(now, in, out)
}

// Deadline implements core.Machine.
func (l *latent) Deadline() clock.Instant { return l.machine().Deadline() }

// observe lets the checkers see what a correct node did, apart from the messages that it signs.
func (w *world) observe(n *node, out *effect.Output) {
	for i := range out.Refused {
		w.refused(n, &out.Refused[i])
	}
	w.reported(n, out)
	for i := range out.Sends {
		s := &out.Sends[i]
		if s.Signed != nil {
			w.promises.flooded(n.ID, s)
		} else if m, ok := s.Msg.(*wire.Parts); ok {
			for k := range m.List {
				w.promises.parted(n.ID, s, &m.List[k])
			}
		}
	}
	for i := range out.Deliver {
		w.deliver(n, &out.Deliver[i])
	}
	w.stabilised(n, out)
}

// reported lets the checkers see what a correct node says of itself and of others.
func (w *world) reported(n *node, out *effect.Output) {
	for i := range out.Events {
		w.noted(n, &out.Events[i])
	}
	for i := range out.Evidence {
		if e := &out.Evidence[i]; w.plan.correct(e.First.Sender) {
			w.fail("%s blacklists the correct replica %s because of two %s", n.ID, e.First.Sender, e.First.Kind)
		}
	}
}

// signed charges a node for one batch of new messages, shows them to the checkers, and returns when they are ready.
func (w *world) signed(n *node, sends []effect.Send, signed []*wire.Envelope) clock.Instant {
	if !slices.ContainsFunc(sends, func(s effect.Send) bool { return s.Msg != nil }) {
		return w.now
	}
	n.signFree = max(n.signFree, w.now).Add(n.plan.signCost)
	if n.correct() && w.calm.stage != raging && w.now >= w.plan.aftermath() {
		w.calm.signing = max(w.calm.signing, n.signFree.Sub(w.now))
	}
	for i, env := range signed {
		if sends[i].Msg == nil {
			continue
		}
		w.note(w.now, "says", n.ID, 0, env)
		switch {
		case !n.correct():
			w.ledger.said(env)
		case n.disk != nil && n.disk.again[env.Digest] > 0: // it was promised in an earlier life
			n.disk.again[env.Digest]--
		default:
			w.vouch(n, env)
		}
	}
	return n.signFree
}

// vouch holds a correct node to a message that it signs.
func (w *world) vouch(n *node, env *wire.Envelope) {
	w.promises.signed(env)
	if m, ok := env.Msg.(*wire.Summary); ok && m.Time > latest(w.plan, w.now) {
		w.fail("%s reports a time that is ahead of every correct clock", env.Sender)
	}
	if m, ok := env.Msg.(*wire.PreorderRequest); ok {
		w.introducing(n, m)
	}
}

// transmit puts an envelope on its ways.
func (w *world) transmit(n *node, s *effect.Send, env *wire.Envelope, departs clock.Instant) {
	if s.Class < wire.Timely || s.Class > wire.Classes || s.To.Minus(w.plan.group.All()) != 0 || (s.Msg == nil) == (s.Signed == nil) {
		w.fail("%s sends to %s in class %d: invalid receiver or class", n.ID, s.To, s.Class)
		return
	}
	if !n.correct() || w.plan.roundTrip {
		if env = w.checked(n, env); env == nil {
			return
		}
	}
	n.repair.count(s, env, s.To.Without(n.ID).Len())
	for to := range s.To.All() {
		if to == n.ID {
			w.queue.Push(kernel.Event{At: departs, Kind: kernel.Arrive, Node: to, From: n.ID, Env: env, Said: s.Msg,
				Departs: departs,
				Life:    len(n.ends)})
			continue
		}
		departs++ // copies leave one after the other, so a crash can come in between
		if w.storm && w.network.Missed(w.now, env.Kind, to) {
			continue
		}
		w.arrivals = w.network.Arrivals(w.arrivals[:0], departs, n.ID, to, s.Class, w.storm)
		for _, at := range w.arrivals {
			e := kernel.Event{At: at, Kind: kernel.Depart, Node: to, From: n.ID, Env: env, Departs: departs,
				Arg: int(s.Class), Life: len(n.ends)}
			if w.links != nil {
				w.queue.Push(e)
			} else {
				w.receive(at, &e)
			}
		}
	}
}

// receive schedules the arrival of a message that the network has delivered, once its receiver has verified it.
func (w *world) receive(at clock.Instant, e *kernel.Event) {
	at = at.Add(w.nodes[e.Node.Index()].plan.verifyCost)
	w.queue.Push(kernel.Event{At: at, Kind: kernel.Arrive, Node: e.Node, From: e.From, Env: e.Env,
		Departs: e.Departs, Life: e.Life})
}

// checked is env as a receiver would get it: decoded from its bytes and verified; nil if a receiver refuses it, which
// is a fault of a correct sender. What is signed anybody may repeat here: attackers have more ways in than real links
// leave them.
func (w *world) checked(n *node, env *wire.Envelope) *wire.Envelope {
	got, err := w.setup.Wire.Decode(env.Raw)
	if err == nil {
		err = w.setup.Verifier.Verify(got)
	}
	if err == nil && (got.Proof.Count > 0 || sign.MayBring(n.ID, got)) {
		return got
	}
	if n.correct() {
		w.fail("%s sends a %s that receivers refuse: %v", n.ID, env.Kind, err)
	}
	w.refusedFrames++
	return nil
}
