package cluster

import (
	"time"

	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/kernel"
)

// Network carries messages and checkpoints between machines.
type Network interface {
	// Send transmits a message to one machine.
	Send(from *Replica, to *Machine, class wire.Class, env *wire.Envelope)
	// Reaches reports whether no partition separates two machines.
	Reaches(a, b *Machine) bool
	// transfer calls done when an attempt to fetch the checkpoint that a replica lacks has ended.
	transfer(to *Replica, done func())
	// queueAge is how long the oldest unsent message has waited.
	queueAge(from, to *Machine) (byClass [wire.Classes]time.Duration)
	// advance handles the network's own next event, and returns false if it has none before the limit.
	advance(limit clock.Instant) bool
}

// PacketNetwork has random delays and unlimited bandwidth. In the fault phase it also loses and duplicates messages,
// and has the partitions of its plan.
type PacketNetwork struct {
	Paths *kernel.Network
	// Connections says that a message reaches only the process that was running when it was sent.
	Connections bool
	// HoldEarly keeps a message of the next epoch until its receiver has entered that epoch.
	HoldEarly bool
}

// Send implements Network.
func (n *PacketNetwork) Send(from *Replica, to *Machine, class wire.Class, env *wire.Envelope) {
	c, receiver := to.Cluster, to.Replica
	if n.Connections && !(to.Up() && from.sentValid(env)) {
		return
	}
	for _, at := range n.Paths.Arrivals(nil, c.Now, from.Machine.Number, to.Number, class, c.FaultPhase()) {
		if n.Connections {
			c.At(at, func() { receiver.receive(from, class, env) })
		} else {
			c.At(at, func() { n.arrive(from, to, class, env) })
		}
	}
}

// arrive gives a message to the replica that a machine runs now, and checks that no other epoch would accept it.
func (n *PacketNetwork) arrive(from *Replica, to *Machine, class wire.Class, env *wire.Envelope) {
	switch r := to.Replica; {
	case !to.Up() || r.Passive || from.Severed:
	case r.Epoch == from.Epoch:
		if from.sentValid(env) {
			r.receive(from, class, env)
		}
	case n.HoldEarly && r.Epoch.Cluster.Epoch+1 == from.Epoch.Cluster.Epoch && !from.Ended:
		to.Cluster.After(time.Millisecond, func() { n.arrive(from, to, class, env) })
	default: // an unsigned message needs a link, and no link joins two epochs
		if env.Proof.Count > 0 && r.Epoch.Accepts(env.Sender, env) {
			to.Cluster.Fatalf("%s accepts a message of %s", r, from)
		}
	}
}

// sentValid reports whether peers accept a message of r. Only those of Byzantine replicas need verifying.
func (r *Replica) sentValid(env *wire.Envelope) bool {
	return !r.Machine.ByzantineIn(r.Epoch) || r.Epoch.Accepts(r.ID, env)
}

// Reaches implements Network.
func (n *PacketNetwork) Reaches(a, b *Machine) bool {
	_, there, _ := n.Paths.Blocked(a.Cluster.Now, a.Number, b.Number)
	_, back, _ := n.Paths.Blocked(a.Cluster.Now, b.Number, a.Number)
	return !a.Cluster.FaultPhase() || !there && !back
}

func (*PacketNetwork) transfer(_ *Replica, done func())                             { done() }
func (*PacketNetwork) queueAge(_, _ *Machine) (byClass [wire.Classes]time.Duration) { return byClass }
func (*PacketNetwork) advance(clock.Instant) bool                                   { return false }
