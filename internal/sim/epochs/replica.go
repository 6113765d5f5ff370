package epochs

import (
	"time"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/cluster"
	"github.com/primebft/prime/internal/sim/driver"
)

// replica is a cluster.Replica with its part in reconfigurations. It implements cluster.Mode.
type replica struct {
	*cluster.Replica
	cluster.NoHooks
	sim     *simulation
	machine *machine
	epoch   *epoch
	member  *membership.Member // nil if the replica is Byzantine
	startup startup
	status  status
}

// startup is the progress of a replica's start.
type startup struct {
	plan   membership.Plan
	silent bool             // the replica signs nothing, because it needs a new key
	check  membership.Check // for lost state, while it lasts
	forgot bool             // that check has found a loss
	since  *host.Certainty  // when a full check found none; nil if there was no such check
}

// status is the last output of a replica's Member, and whether the epoch is over.
type status struct {
	state    membership.State
	why      string
	outdated bool
	wakeAt   clock.Instant
	over     bool // a quorum has the last checkpoint
}

// begin gives a core that has seen nothing of its epoch the state with which that began, if this machine has it.
func (r *replica) begin() {
	m := r.machine
	if r.Host.Begins(r.epoch.first().Cluster.Epoch) {
		r.Arm()
		return
	}
	if d := r.epoch.Forced; d != nil { // it has rolled the later checkpoints back
		m.Checkpoints.Remove(func(c *driver.Checkpoint) bool { return c.Ordinal > d.Change.Survivors.Ordinal })
	}
	if c := r.storedInitial(); c != nil {
		m.dir.newest = c
		r.Install(c)
		return
	}
	r.Passive = true
	r.sim.Logf("%s: %s waits for a state transfer", m, r)
}

// storedInitial is the checkpoint with which the epoch begins; nil if this machine does not have it.
func (r *replica) storedInitial() *driver.Checkpoint {
	m := r.machine
	if d := r.epoch.Forced; d != nil {
		return m.Checkpoints.Match(d.Change.Survivors.Ordinal, d.Change.Survivors.Digest)
	}
	return m.Checkpoints.Find(m.dir.ending.Before(r.epoch.Cluster.Epoch))
}

// corrupt starts a Byzantine replica, which has no stored state and installs a checkpoint of its peers.
func (s *simulation) corrupt(r *replica, from *driver.Checkpoint) error {
	if err := r.Attack(600); err != nil {
		return err
	}
	if from != nil {
		r.Install(from)
	}
	r.Arm()
	return nil
}

// connected is the number of replicas of its epoch that the replica reaches, itself included.
func (r *replica) connected() int { return r.Peers().Len() + 1 }

// noteStable records a stable checkpoint, which may be nil.
func (r *replica) noteStable(stable *effect.Stable) {
	if m := r.machine; stable != nil && (m.dir.newest == nil || stable.Ordinal > m.dir.newest.Ordinal) {
		m.dir.newest = &driver.Checkpoint{Ordinal: stable.Ordinal, Digest: stable.Digest}
	}
}

// installFetched stores a peer's checkpoint and continues from it.
func (r *replica) installFetched(c *driver.Checkpoint) {
	if r.Passive && r.App.Spool != nil {
		r.FetchInitial(c, func(c *driver.Checkpoint) { r.machine.dir.newest, r.Passive = c, false })
		return
	}
	r.sim.Transfers++
	if r.Passive {
		r.machine.Checkpoints.Remove(func(own *driver.Checkpoint) bool { // as checkpoints.Service.Seek does
			return own.Ordinal >= c.Ordinal && own.Digest != c.Digest
		})
		r.machine.dir.newest, r.Passive = c, false
	}
	r.Install(c)
}

func (r *replica) Crash(d time.Duration) { r.sim.crash(r.machine, d) }

func (r *replica) OnStop() { r.machine.replica = nil }

func (r *replica) OnReplay(out *effect.Output) { r.noteStable(out.Stable) }

func (r *replica) OnOutput(out *host.Output) bool {
	if !r.machine.Byzantine() && !r.handleEnding(out) {
		return false
	}
	r.noteStable(out.Stable)
	return true
}

func (r *replica) OnSend(env *wire.Envelope) {
	if o := r.sim.plan.observer; o != nil {
		o.sent(r, env)
	}
	r.sim.eavesdropper.record(r, env)
	if e := r.epoch; e.Wire.Batches && env.Kind == wire.KindPreorderRequest && !r.machine.ByzantineIn(e.Epoch) &&
		!e.Accepts(r.ID, env) {
		r.sim.Fatalf("%s sends a request that its peers refuse", r)
	}
}

func (r *replica) OnExecute(d *effect.Delivery, first bool) {
	s := r.sim
	if s.resets != nil && first {
		s.resets.checkOrdinal(r, d)
	} else if s.resets == nil {
		s.checker.checkOrdinal(r, d, first)
	}
	if s.Violation == nil {
		s.followers.executed(r, d)
	}
}
