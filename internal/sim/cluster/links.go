package cluster

import (
	"slices"
	"time"

	"github.com/primebft/prime/internal/lab/transport/emulate/wan"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/wire"
)

// LinkNetwork has the delays, bandwidths and queues of package wan. It connects the machines of one epoch.
type LinkNetwork struct {
	Ports []*wan.Port[func()] // by sender; a packet is the function that its arrival calls

	cluster    *Cluster
	due        []clock.Instant // the next event of each port
	stateBytes int
}

// byzantineUplink is how much faster the adversary's uplink is.
const byzantineUplink = 10

// NewLinkNetwork connects the cluster's machines. stateBytes is the size of a state transfer.
func NewLinkNetwork(c *Cluster, profile wan.Profile, stateBytes int) (*LinkNetwork, error) {
	n := &LinkNetwork{cluster: c, stateBytes: stateBytes}
	for _, m := range c.Machines {
		links := profile
		if m.Byzantine() {
			links.Uplink.Bits *= byzantineUplink
		}
		port, err := wan.NewPort(links, int(m.Number), len(c.Machines), c.Seed, 0,
			func(_ clock.Instant, _ int, arrive func()) { arrive() })
		if err != nil {
			return nil, err
		}
		n.Ports, n.due = append(n.Ports, port), append(n.due, clock.Never)
	}
	return n, nil
}

// Send implements Network.
func (n *LinkNetwork) Send(from *Replica, to *Machine, class wire.Class, env *wire.Envelope) {
	n.offer(from.Machine, to, class, env.Kind.Yields(), len(env.Raw), func() { to.Replica.receive(from, class, env) })
}

// Reaches implements Network.
func (*LinkNetwork) Reaches(_, _ *Machine) bool { return true }

func (n *LinkNetwork) offer(from, to *Machine, class wire.Class, yields bool, bytes int, arrive func()) {
	i := from.Number.Index()
	n.Ports[i].OfferStream(n.cluster.Now, int(to.Number), class, yields, bytes, arrive)
	n.due[i] = n.Ports[i].Next()
}

func (n *LinkNetwork) transfer(to *Replica, done func()) {
	var peer *Machine
	if to.Lacks != nil {
		_, peer = to.FindCheckpoint(to.Lacks.Ordinal, to.Lacks.Digest)
	}
	if peer == nil {
		done()
		return
	}
	port, receiver := n.Ports[peer.Number.Index()], int(to.Machine.Number)
	lost := port.Counters(receiver).Overflow
	if n.offer(peer, to.Machine, wire.Bulk, false, n.stateBytes, done); port.Counters(receiver).Overflow > lost {
		n.cluster.After(to.Settings.Timing.Fetch, func() { n.transfer(to, done) })
	}
}

func (n *LinkNetwork) queueAge(from, to *Machine) (byClass [wire.Classes]time.Duration) {
	return n.Ports[from.Number.Index()].QueueAge(n.cluster.Now, int(to.Number))
}

// advance bypasses the cluster's queue, because the ports have an event for each packet.
func (n *LinkNetwork) advance(limit clock.Instant) bool {
	next := slices.Min(n.due)
	if next >= limit {
		return false
	}
	i := slices.Index(n.due, next)
	n.cluster.Now = next
	n.Ports[i].Advance(next)
	n.due[i] = n.Ports[i].Next()
	return true
}
