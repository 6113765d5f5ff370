package sign

import (
	"slices"

	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// This file decides which messages bypass a backlog and which are dropped from it. A replica of a saturated cluster has
// no spare CPU time, so it could never verify a long backlog in order (docs/adr/0056-overload.md).

// longBacklog is the number of unverified messages in a lane from which catch-up messages bypass it. If they always
// did, a leader that lags only briefly would start to catch up, and be replaced more often.
const longBacklog = 256

// recentRequests is how many executed requests of each origin are still verified. A late copy can prove that the origin
// equivocated, or bring the signature of a request that was learned by catch-up.
const recentRequests = 16

// lanesFor returns the lanes in which a peer's message waits. The caller holds the lock.
func (p *Pool) lanesFor(from group.ID, class wire.Class, kind wire.Kind) *classLanes {
	c := &p.class[class-1]
	l := &c.lanes[from.Index()]
	switch {
	case class == wire.Bounded && kind.Yields():
		c = &p.class[requestLanes]
	case l.tail-l.next >= longBacklog && drivesCatchUp(class, kind):
		c = &p.class[catchUpLanes]
	}
	return c
}

// drivesCatchUp reports whether a message tells a replica how far behind it is, or what it has missed.
func drivesCatchUp(class wire.Class, kind wire.Kind) bool {
	return class == wire.Bounded && kind == wire.KindStatus ||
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
