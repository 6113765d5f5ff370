package cluster

import (
	"crypto/ed25519"
	"fmt"
	"slices"
	"time"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/cpu"
	"github.com/primebft/prime/internal/sim/driver"
	"github.com/primebft/prime/internal/sim/kernel"
	"github.com/primebft/prime/storage/file"
)

// Replica is one replica of one process in one epoch. It is the driver.Scenario of its driver.
type Replica struct {
	*driver.Driver
	Machine *Machine
	Epoch   *Epoch
	CPU     *cpu.Processor // nil if Machine.Cores is 0
	Passive bool           // it drops all inputs, because it may not take part in its epoch yet
	Severed bool           // its messages to peers are lost, including those in transit

	mode  Mode
	inbox []func(now clock.Instant) // see Offer
}

// NewReplica creates the machine's replica of an epoch. The caller builds its host with Start, Recover or Attack.
func (m *Machine) NewReplica(e *Epoch, key ed25519.PrivateKey, mode Mode) (r *Replica, err error) {
	r = &Replica{Machine: m, Epoch: e, mode: mode}
	setup, id := *e.Setup, group.FromIndex(slices.Index(e.Members, m))
	if m.Cores > 0 { // each replica then verifies signatures itself
		r.CPU = cpu.New(&rounds{Replica: r}, e.Setup, &m.Node, cpu.DefaultCosts(), m.Cores)
		setup.Scheme, setup.Verifier = r.CPU.Meter, r.CPU.Verifier
	}
	settings := driver.LocalSettings(id, m.Node, e.Cluster)
	if r.Driver, err = driver.New(r, &setup, key, settings, &m.Checkpoints); err != nil {
		return nil, err
	}
	m.Replica = r
	r.Attach(m.delivery)
	return r, nil
}

// Recover builds a durable host, and replays its WAL if it has one. used says that it must have one. Resume follows.
func (r *Replica) Recover(dir string, o file.Options, used bool) error {
	replay, err := r.Open(dir, o, host.Log{MaxBytes: o.MaxBytes}, used)
	if err != nil || !replay {
		return err
	}
	r.Machine.Stats.Replays++
	return r.Replay()
}

// Resume continues after the replay, if there was one. The replay itself takes no time.
func (r *Replica) Resume() {
	if r.Last == clock.Never {
		return
	}
	if r.CPU != nil {
		r.CPU.TakeDebt()
	}
	r.Apply(r.Resumption(r.Settings.Timing))
}

// Attack builds a host that runs Machine.Attacks. They draw from the random stream streams plus the machine's number.
func (r *Replica) Attack(streams uint64) error {
	m, err := r.Machine, r.Start()
	if err == nil {
		r.Corrupt(driver.Adversary{Attacks: m.Attacks, Pause: 100 * time.Millisecond,
			Rand: Stream(m.Cluster.Seed, streams+uint64(m.Number))})
	}
	return err
}

func (r *Replica) String() string { return fmt.Sprintf("%s of epoch %d", r.ID, r.Epoch.Cluster.Epoch) }

// Now implements driver.Scheduler.
func (r *Replica) Now() clock.Instant { return r.Machine.Cluster.Now }

// Calendar implements driver.Scheduler.
func (r *Replica) Calendar() int64 { return r.Machine.Calendar() }

// Step implements driver.Scheduler.
func (r *Replica) Step(input func(now clock.Instant)) {
	switch m := r.Machine; {
	case r.Ended || r.Passive:
	case r.CPU != nil:
		r.CPU.Input(input)
	case m.suspendedUntil > r.Now():
		m.Cluster.At(m.suspendedUntil, func() { r.Step(input) })
	default:
		r.apply(input)
	}
}

func (r *Replica) apply(input func(now clock.Instant)) {
	r.mode.OnInput()
	r.Host.Calendar(r.Local(), r.Calendar())
	r.Apply(input)
	for len(r.inbox) > 0 && !r.Ended && !r.Host.Congested() {
		input, r.inbox = r.inbox[0], r.inbox[1:]
		r.Apply(input)
	}
	r.Arm()
}

// Offer is Step for an input from a peer or a client, which waits in a limited queue while the WAL is congested.
func (r *Replica) Offer(input func(now clock.Instant)) {
	r.Step(func(now clock.Instant) {
		if !r.Host.Congested() {
			input(now)
		} else if len(r.inbox) < 4096 {
			r.inbox = append(r.inbox, input)
		}
	})
}

// Schedule implements driver.Scheduler.
func (r *Replica) Schedule(t driver.Task, done func()) {
	m, c := r.Machine, r.Machine.Cluster
	m.Stats.SlowestCommit = max(m.Stats.SlowestCommit, m.Commit)
	switch end := t.End(c.Now, c.Rand, m.Commit, m.Snapshot); {
	case t.Kind == kernel.Complete && r.CPU != nil:
		r.CPU.Job(&t.Done.Job, done)
	case t.Kind == kernel.Fetched:
		c.At(end, func() { c.Network.transfer(r, done) })
	default:
		c.At(end, done)
	}
}

// Committed implements driver.Scheduler.
func (r *Replica) Committed(w *host.Write, err error, input func(now clock.Instant)) {
	if err == nil && w.Drop > 0 {
		r.Machine.Stats.Truncations++
	}
	r.Step(input)
}

// Completes implements driver.Scheduler.
func (r *Replica) Completes(*driver.Checkpoint) bool {
	m, oneIn := r.Machine, r.Machine.FailOneIn
	if oneIn == 0 && m.Cluster.FaultPhase() && !m.Byzantine() {
		oneIn = 8
	}
	if oneIn > 0 && m.Cluster.Rand.IntN(oneIn) == 0 {
		return false
	}
	m.Stats.Checkpoints++
	return true
}

// Send implements driver.Scenario.
func (r *Replica) Send(sends []effect.Send, signed []*wire.Envelope) {
	for i, env := range signed {
		if r.mode.OnSend(env); r.CPU == nil {
			r.transmit(&sends[i], env)
		} else if !r.Machine.Byzantine() || r.decodes(env) {
			r.CPU.Send(r.ID, sends[i], env)
		}
	}
}

func (r *Replica) transmit(s *effect.Send, env *wire.Envelope) {
	c, msg := r.Machine.Cluster, s.Msg
	for to := range s.To.All() {
		if to != r.ID {
			c.Network.Send(r, r.Epoch.Members[to.Index()], s.Class, env)
		} else if own := func(now clock.Instant) { r.Host.Own(now, env, msg) }; r.CPU != nil {
			r.Step(own)
		} else {
			c.After(0, func() { r.Step(own) }) // not within the step that sends it
		}
	}
}

// receive takes a message from the network.
func (r *Replica) receive(from *Replica, class wire.Class, env *wire.Envelope) {
	switch {
	case from.Severed:
	case r.CPU == nil:
		r.Offer(func(now clock.Instant) { r.Hear(now, env, from.ID) })
	case !r.Ended:
		r.CPU.Receive(r.Now(), from.ID, class, env)
	}
}

// Peers returns the other replicas that are running in the same epoch and reachable.
func (r *Replica) Peers() (peers group.Set) {
	for i, m := range r.Epoch.Members {
		if m != r.Machine && m.Up() && m.Replica.Epoch == r.Epoch && m.Cluster.Network.Reaches(r.Machine, m) {
			peers = peers.With(group.FromIndex(i))
		}
	}
	return peers
}

// FindCheckpoint returns a checkpoint and the correct peer that has it, or nil.
func (r *Replica) FindCheckpoint(ordinal uint64, digest wire.Digest) (*driver.Checkpoint, *Machine) {
	for id := range r.Peers().All() {
		m := r.Epoch.Members[id.Index()]
		if c := m.Checkpoints.Match(ordinal, digest); c != nil && !m.Byzantine() {
			return c, m
		}
	}
	return nil, nil
}

// Source implements driver.Scenario.
func (r *Replica) Source(lacks *effect.Stable) (c *driver.Checkpoint, retry bool) {
	if c, _ = r.FindCheckpoint(lacks.Ordinal, lacks.Digest); c != nil {
		r.Machine.Cluster.Transfers++
	}
	return c, c == nil
}
