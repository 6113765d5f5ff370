package catchup

import (
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// Requests are those that this replica has received outside of catch-up.
type Requests interface {
	// Held returns the request of a position; nil if there is none.
	Held(origin group.ID, seq uint64) *wire.Envelope
}

// reuse completes a segment with held requests that have the agreed digests. A replica behind a slow link often lacks
// only a few requests of each ordinal.
func (g *segment) reuse(held Requests) {
	for i := range g.parts {
		p := &g.parts[i]
		for k := 0; p.missing > 0 && k < len(p.ordinals); k++ {
			p.missing -= complete(&p.ordinals[k], held)
		}
	}
}

// complete adds held requests to an ordinal, and returns their number.
func complete(o *wire.SegmentOrdinal, held Requests) (added int) {
	missing := map[wire.Digest]*wire.SegmentRequest{}
	for k := range o.Requests {
		if q := &o.Requests[k]; q.Request == nil {
			missing[q.Digest] = q
		}
	}
	for i, last := range o.Eligible {
		for back := uint64(0); len(missing) > 0 && back < min(last.Seq, uint64(len(o.Requests))); back++ {
			if e := held.Held(group.FromIndex(i), last.Seq-back); e != nil && missing[e.Digest] != nil {
				missing[e.Digest].Request = wire.WithoutProof(e)
				delete(missing, e.Digest)
				added++
			}
		}
	}
	return added
}
