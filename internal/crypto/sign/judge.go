package sign

import (
	"math"
	"sync/atomic"

	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// Judge checks messages of peers by the rules of a Pool, each at once. It is for a simulation, whose replicas have no
// goroutines and whose messages come decoded.
type Judge struct {
	pool Pool // without lanes and workers
	with *inspection
}

// NewJudge returns what checks the messages of n replicas.
func NewJudge(v *Verifier, n int) *Judge {
	return &Judge{pool: Pool{verifier: v, told: make([]atomic.Uint64, n)}, with: v.newInspection()}
}

// SetNeeds tells the judge which messages the consumer still has a use for.
func (j *Judge) SetNeeds(n wire.Needs) { j.pool.SetNeeds(n) }

// Check filters and verifies a whole message that a peer has brought. It returns the envelope for the consumer, or nil
// and the reason. e is not modified, so receivers may share it.
func (j *Judge) Check(from group.ID, e *wire.Envelope) (*wire.Envelope, Reason) {
	if !MayBring(from, e) {
		return nil, Misdirected
	}
	end, why := j.pool.worthwhile(from, e, j.with.proofs)
	for at := 0; why == 0 && at != whole; {
		at, why = j.with.parts(e, at, math.MaxInt)
	}
	if why != 0 {
		return nil, why
	}
	return withWindowEnd(e, end), 0
}

// Filter is Check for a message that is known to be valid. It returns nil if the message is dropped.
func (j *Judge) Filter(from group.ID, e *wire.Envelope) *wire.Envelope {
	end, why := j.pool.worthwhile(from, e, func(*wire.Envelope) Reason { return 0 })
	if why != 0 {
		return nil
	}
	return withWindowEnd(e, end)
}

// withWindowEnd returns e, or a copy if its WindowEnd has to change.
func withWindowEnd(e *wire.Envelope, end uint64) *wire.Envelope {
	if e.WindowEnd == end {
		return e
	}
	marked := *e
	marked.WindowEnd = end
	return &marked
}
