package gateway

import (
	"errors"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/rpc/clientwire"
)

// The pause before an overloaded backend is tried again doubles between these.
const (
	pauseMin = time.Millisecond
	pauseMax = 16 * time.Millisecond
)

// roundPerCPU is how many signed batches leave the queue together, for each CPU that verifies them.
const roundPerCPU = 16

// dispatch hands updates to the backend in the order of the fair queue. While the backend is overloaded it tries again
// after a pause, and refuses everything that has waited too long. So one client cannot have another's updates refused
// by being there first, and no client waits long for an answer.
func (g *Gateway) dispatch() {
	var round []waitingBatch
	for g.fair.await() {
		if !g.cfg.SignedUpdates {
			if w, ok := g.fair.pop(); ok {
				g.offer(w)
			}
			continue
		}
		full := roundPerCPU * runtime.GOMAXPROCS(0)
		if round = g.nextRound(round[:0], full, g.awaitCapacity()); len(round) == full {
			g.refuseStale() // verification may be the bottleneck, and then the backend always has capacity
		}
		for i, valid := range g.verifyAll(round) {
			if valid {
				g.offer(round[i])
			} else {
				g.answer(round[i], ErrUnsigned)
			}
		}
		clear(round)
		runtime.Gosched() // like the workers of sign.Pool, so that urgent messages do not wait for a preemption
	}
	for _, w := range g.fair.stale(time.Now().Add(time.Hour)) {
		w.from.refuseBatch(w.batch, clientwire.Closing)
	}
}

// awaitCapacity waits until the backend has capacity, and returns it; 0 if nothing waits any more, or the gateway is
// closing.
func (g *Gateway) awaitCapacity() int {
	for pause := pauseMin; ; pause = min(2*pause, pauseMax) {
		if capacity := g.cfg.Capacity(); capacity > 0 {
			return capacity
		}
		g.refuseStale()
		if g.fair.queued() == 0 || !g.pause(pause) {
			return 0
		}
	}
}

// nextRound appends up to most batches from the queue, until they have capacity updates. A batch that another replica
// has introduced meanwhile, and whose results are all known, is answered instead.
func (g *Gateway) nextRound(round []waitingBatch, most, capacity int) []waitingBatch {
	for ; most > 0 && capacity > 0; most-- {
		w, ok := g.fair.pop()
		if !ok {
			break
		}
		if slices.ContainsFunc(w.batch, func(u wire.Update) bool { return !g.known(&u) }) {
			round, capacity = append(round, w), capacity-len(w.batch)
			continue
		}
		for i := range w.batch {
			w.from.repeat(w.batch, i)
		}
	}
	return round
}

// verifyAll verifies a round in parallel, and reports which of its batches are valid.
func (g *Gateway) verifyAll(round []waitingBatch) []bool {
	valid := make([]bool, len(round))
	var taken atomic.Int64
	work := func() {
		for i := int(taken.Add(1)) - 1; i < len(round); i = int(taken.Add(1)) - 1 {
			valid[i] = g.cfg.Verify(round[i].batch)
		}
	}
	var others sync.WaitGroup
	for range min(len(round), runtime.GOMAXPROCS(0)) - 1 {
		others.Go(work)
	}
	work()
	others.Wait()
	return valid
}

// offer submits a batch, again and again while the backend is overloaded, until it has waited too long.
func (g *Gateway) offer(w waitingBatch) {
	for pause := pauseMin; ; pause = min(2*pause, pauseMax) {
		err := g.backend.Submit(w.batch)
		if !errors.Is(err, ErrOverloaded) || w.since.Before(g.refuseStale()) {
			g.answer(w, err)
			return
		}
		if !g.pause(pause) {
			w.from.refuseBatch(w.batch, clientwire.Closing)
			return
		}
	}
}

// refuseStale refuses the queued updates that have waited too long, and returns the time before which they came.
func (g *Gateway) refuseStale() time.Time {
	then := time.Now().Add(-g.cfg.Patience)
	for _, old := range g.fair.stale(then) {
		g.answer(old, ErrOverloaded)
	}
	return then
}

// pause waits; false if the gateway is closing.
func (g *Gateway) pause(d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-g.done:
		return false
	}
}

// answer tells the client what the backend said, unless it took the update: then the result is the answer.
func (g *Gateway) answer(w waitingBatch, err error) {
	switch {
	case err == nil:
		g.stats.submitted.Add(uint64(len(w.batch)))
	case errors.Is(err, ErrOverloaded):
		w.from.refuseBatch(w.batch, clientwire.Overloaded)
	case errors.Is(err, ErrOversized):
		w.from.refuseBatch(w.batch, clientwire.Oversized)
	case errors.Is(err, ErrUnsigned):
		w.from.chargeForgery(w.batch)
		w.from.refuseBatch(w.batch, clientwire.BadSignature)
	case errors.Is(err, ErrClosed):
		w.from.refuseBatch(w.batch, clientwire.Closing)
	default:
		w.from.refuseBatch(w.batch, clientwire.Closing)
		g.log.Warn("the replica refused a client's update", cause(err))
	}
}
