package relay

import (
	"slices"
	"time"

	"github.com/primebft/prime/internal/net/antireplay"
	"github.com/primebft/prime/internal/net/fairqueue"
	"github.com/primebft/prime/internal/net/topology"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
)

// Attach says which replicas are attached to this node. Those of other sites are left out.
func (r *Relay) Attach(now clock.Instant, replicas group.Set) {
	replicas = replicas.Intersect(r.nodes[r.o.Self].replicas)
	if replicas == r.attached {
		return
	}
	r.attached, r.changed = replicas, true
	if now.Sub(r.saidAt) >= presenceEvery {
		r.present(now, r.o.Epoch)
	}
}

// present tells everybody of this node.
func (r *Relay) present(now clock.Instant, epoch uint64) {
	r.version++
	p := Presence{r.o.Self, epoch, r.o.Life, r.version, r.o.Topology.Serial, r.attached}
	r.o.Epoch, r.saidAt, r.changed = epoch, now, false
	r.learn(now, p, r.seal(p.append(nil)), -1)
}

// hearPresence takes what a node says of itself.
func (r *Relay) hearPresence(now clock.Instant, from int, b []byte) error {
	p, err := parsePresence(b)
	if err != nil {
		return err
	}
	if p.Node >= len(r.nodes) || r.nodes[p.Node].key == nil {
		r.counts.Foreign++
		return nil
	}
	v, last := &r.nodes[p.Node], &r.links[from].reports[p.Node]
	known, self := &v.presence, p.Node == r.o.Self
	last.epoch = min(p.Epoch, maxEpoch)
	switch {
	case self && (p.Epoch < known.Epoch || p.Epoch == known.Epoch && p.Life == r.o.Life),
		!self && (p.Epoch < known.Epoch || p.Epoch == known.Epoch && p.Version <= known.Version):
		r.counts.Copies++
		if p.Node == r.neighbours[from] && v.proof != nil && (p.Epoch < known.Epoch || p.Life != known.Life) {
			r.links[from].owed[p.Node] = true // the neighbour has restarted, and does not know its last epoch
			r.rouse(fairqueue.Link(from))
		}
		return nil
	case (self || p.Epoch > known.Epoch) && p.Epoch > r.epochLimit(p.Node):
		r.counts.Foreign++
		return nil
	case now < last.next, now < last.nextEpoch && (self || p.Epoch > known.Epoch):
		r.counts.Ignored++ // it says it again
		return nil
	}
	if ok, err := r.verify(now, from, p.Node, b); !ok {
		return err
	}
	before := r.resent
	if self {
		// Others know of an earlier life of this node, of which it knows nothing: it goes on after that.
		r.restart(now, p.Epoch+1)
	} else {
		p.Attached = p.Attached.Intersect(v.replicas)
		r.learn(now, p, b, from)
	}
	last.next = now.Add(presenceLeast)
	last.nextEpoch = max(last.nextEpoch, now.Add(time.Duration(r.resent-before)*presenceLeast))
	return nil
}

// report records one neighbour's announcements of one node's presence. Each neighbour has its own rate limits, so that
// replays cannot displace a newer announcement from another.
type report struct {
	epoch     uint64        // in the last announcement; not verified
	next      clock.Instant // from when another announcement is accepted
	nextEpoch clock.Instant // the same for another epoch, which costs a signature for each unacknowledged segment
}

// epochLimit returns the highest acceptable epoch of a node, which may have signed any epoch while it was compromised.
// A large step needs a majority of the neighbours. The limit for this node's own epoch does not grow with that epoch,
// or one neighbour could lead it, step by step, beyond the limits of all other nodes.
func (r *Relay) epochLimit(node int) uint64 {
	var majority uint64
	if len(r.links) > 1 || r.neighbours[0] != node {
		epochs := make([]uint64, 0, topology.MaxNodes)
		for i := range r.links {
			epochs = append(epochs, r.links[i].reports[node].epoch)
		}
		slices.Sort(epochs)
		majority = epochs[(len(epochs)-1)/2]
	}
	if node == r.o.Self {
		return min(max(r.firstEpoch, majority)+epochsAhead/2, maxEpoch-1)
	}
	return min(max(r.nodes[node].presence.Epoch, majority)+epochsAhead, maxEpoch)
}

// learn believes what a node says of itself, and tells the neighbours.
func (r *Relay) learn(now clock.Instant, p Presence, proof []byte, from int) {
	v := &r.nodes[p.Node]
	anew := v.proof == nil || p.Epoch != v.presence.Epoch
	v.presence, v.proof, v.heard = p, proof, now
	for i := range r.links {
		r.links[i].owed[p.Node] = i != from
	}
	if anew {
		v.seen = antireplay.New(seenWindow)
		if p.Node != r.o.Self {
			r.resume(now, p.Node)
		}
		if i := r.index(p.Node); i >= 0 {
			r.reliable.Anew(now, i) // the link may have come back before anybody noticed that it was away
		}
	}
	r.rouse(r.all())
}

// restart begins another life of this node.
func (r *Relay) restart(now clock.Instant, epoch uint64) {
	waiting := map[int][]fairqueue.Segment{}
	for id := range r.nodes {
		waiting[id] = r.reliable.Unacked(id)
	}
	r.number = 0
	r.present(now, epoch)
	for id := range r.nodes {
		r.again(now, id, waiting[id])
	}
}

// resume sends a node that has started anew what it has not acknowledged before.
func (r *Relay) resume(now clock.Instant, id int) { r.again(now, id, r.reliable.Unacked(id)) }

// again sends segments in a new session.
func (r *Relay) again(now clock.Instant, id int, segments []fairqueue.Segment) {
	r.resent += uint64(len(segments))
	for _, s := range segments {
		if m, err := parse(s.Bytes); err == nil {
			r.segment(now, id, m)
		}
	}
}
