package sign

import (
	"slices"
	"time"

	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// This file decides which messages bypass a backlog and which are dropped from it. A replica of a saturated cluster has
// no spare CPU time, so it could never verify a long backlog in order.

// longBacklog is the number of unverified messages in a lane from which catch-up messages bypass it. If they always
// did, a leader that lags only briefly would start to catch up, and be replaced more often.
const longBacklog = 256

// oldBacklog is the age of a lane that has the same effect. A few large messages can be seconds of work. Old
// votes open the bypass too, because they make the rounds long, and a RECON lane gets little of each.
const oldBacklog = 500 * time.Millisecond

// recentRequests is how many executed requests of each origin are still verified. A late copy can prove that the origin
// equivocated, or bring the signature of a request that was learned by catch-up.
const recentRequests = 16

// lanesFor returns the lanes in which a peer's message waits. The caller holds the lock.
func (p *Pool) lanesFor(from group.ID, class wire.Class, kind wire.Kind) *classLanes {
	c := &p.class[class-1]
	l, votes := &c.lanes[from.Index()], &p.class[wire.Bounded-1].lanes[from.Index()]
	switch {
	case class == wire.Bounded && kind.Yields():
		c = &p.class[requestLanes]
	case drivesCatchUp(class, kind) && (l.tail-l.next >= longBacklog || max(l.age(), votes.age()) > p.oldAfter):
		c = &p.class[catchUpLanes]
	}
	return c
}

// drivesCatchUp reports whether a message tells a replica how far behind it is, or what it has missed.
func drivesCatchUp(class wire.Class, kind wire.Kind) bool {
	return class == wire.Bounded && (kind == wire.KindStatus || kind == wire.KindOutline) ||
		class == wire.Recon && (kind == wire.KindOutline || kind == wire.KindSegment)
}

// Executed tells the pool the last request of each origin that the consumer has executed.
func (p *Pool) Executed(vector wire.Vector) {
	for i := range vector {
		p.requests[i].Store(vector[i].Seq)
	}
}

// obsolete reports whether e is a request that the consumer executed long ago, or has only fragments of such requests.
func (p *Pool) obsolete(e *wire.Envelope) bool {
	old := func(origin group.ID, seq uint64) bool {
		executed := p.requests[origin.Index()].Load()
		return executed > recentRequests && seq <= executed-recentRequests
	}
	switch m := e.Msg.(type) {
	case *wire.PreorderRequest:
		return old(e.Sender, m.Seq)
	case *wire.Parts:
		return !slices.ContainsFunc(m.List, func(part wire.Part) bool { return !old(part.ID.Origin, part.ID.Seq) })
	}
	return false
}

// overtaken reports whether e concerns only requests and ordinals that the consumer has executed. Such a message can
// still be evidence, so it is dropped only from an old backlog, which catch-up can then clear.
func (p *Pool) overtaken(e *wire.Envelope) bool {
	pending := func(origin group.ID, seq uint64) bool { return seq > p.requests[origin.Index()].Load() }
	switch m := e.Msg.(type) {
	case *wire.PreorderRequest:
		return !pending(e.Sender, m.Seq)
	case *wire.Parts:
		return !slices.ContainsFunc(m.List, func(a wire.Part) bool { return pending(a.ID.Origin, a.ID.Seq) })
	case *wire.PreorderAck:
		return !slices.ContainsFunc(m.Parts, func(a wire.AckPart) bool { return pending(a.ID.Origin, a.ID.Seq) })
	case *wire.PrePrepare:
		return m.Ordinal <= p.executed.Load()
	case *wire.Summary:
		for i := range m.Vector {
			if pending(group.FromIndex(i), m.Vector[i].Seq) {
				return false
			}
		}
		return true
	}
	return false
}

// old reports whether an item is part of an old backlog.
func (p *Pool) old(i *item) bool { return time.Since(i.arrived) > p.oldAfter }

// dropCost returns the cost of dropping a message from an old backlog, given the units of decoding it. Fractions of a
// verification add up. If each drop cost a whole one, a lane would be cleared no faster than it can be verified.
func (l *lane) dropCost(units int) int {
	l.dropped += units + digestUnits
	cost := l.dropped / signatureUnits
	l.dropped %= signatureUnits
	return cost
}

// Ages returns how long a peer's oldest messages have waited to be verified and taken. data covers requests and RECON
// messages, and votes the other TIMELY and BOUNDED messages.
func (p *Pool) Ages(peer group.ID) (votes, data time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	age := func(kind wire.Class) time.Duration { return p.class[kind].lanes[peer.Index()].age() }
	return max(age(wire.Timely-1), age(wire.Bounded-1)), max(age(requestLanes), age(wire.Recon-1))
}
