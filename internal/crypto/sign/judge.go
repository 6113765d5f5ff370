package sign

import (
	"math"
	"sync/atomic"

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

// Progress says how far the consumer is; see Pool.
func (j *Judge) Progress(executed, ordered, farthest uint64) {
	j.pool.Progress(executed, ordered, farthest)
}

// Executed says which requests the consumer has executed; see Pool.
func (j *Judge) Executed(vector wire.Vector) { j.pool.Executed(vector) }

// Check checks a whole message. It is 0 if the message is good, and Superseded if nobody needs to know that.
func (j *Judge) Check(e *wire.Envelope) Reason {
	_, why := j.pool.worthwhile(j.with, e.Sender, e) // e is shared with other receivers, so it is not marked
	for at := 0; why == 0 && at != whole; {
		at, why = j.with.parts(e, at, math.MaxInt)
	}
	return why
}
