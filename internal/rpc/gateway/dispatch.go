package gateway

import (
	"errors"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/primebft/prime/internal/apply/reply"
	"github.com/primebft/prime/internal/rpc/clientwire"
)

// The pause before an overloaded backend is tried again doubles between these.
const (
	pauseMin = time.Millisecond
	pauseMax = 16 * time.Millisecond
)

// batchPerCPU is how many signed updates leave the queue together, for each CPU that verifies them.
const batchPerCPU = 16

// dispatch hands updates to the backend in the order of the fair queue. While the backend is overloaded it tries again
// after a pause, and refuses everything that has waited too long. So one client cannot have another's updates refused
// by being there first, and no client waits long for an answer.
func (g *Gateway) dispatch() {
	var batch []waitingUpdate
	for g.fair.await() {
		if !g.cfg.SignedUpdates {
			if w, ok := g.fair.pop(); ok {
				g.offer(w)
			}
			continue
		}
		full := batchPerCPU * runtime.GOMAXPROCS(0)
		if batch = g.nextBatch(batch[:0], min(g.awaitCapacity(), full)); len(batch) == full {
			g.refuseStale() // verification may be the bottleneck, and then the backend always has capacity
		}
		for i, valid := range g.verifyAll(batch) {
			if valid {
				g.offer(batch[i])
			} else {
				g.answer(batch[i], ErrUnsigned)
			}
		}
		clear(batch)
		runtime.Gosched() // like the workers of sign.Pool, so that urgent messages do not wait for a preemption
	}
	for _, w := range g.fair.stale(time.Now().Add(time.Hour)) {
		w.from.refuse(w.u.Seq, clientwire.Closing)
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

// nextBatch appends up to most updates from the queue. One that another replica has introduced meanwhile, and whose
// result is known, is answered instead.
func (g *Gateway) nextBatch(batch []waitingUpdate, most int) []waitingUpdate {
	for range most {
		w, ok := g.fair.pop()
		if !ok {
			break
		}
		if r, known := g.replies.Get(reply.Key{Client: w.u.Client, Seq: w.u.Seq}); known {
			w.from.chargeRepeat(&w.u, &r)
			w.from.deliver(r)
		} else {
			batch = append(batch, w)
		}
	}
	return batch
}

// verifyAll verifies a batch in parallel, and reports which of its updates are valid.
func (g *Gateway) verifyAll(batch []waitingUpdate) []bool {
	valid := make([]bool, len(batch))
	var taken atomic.Int64
	work := func() {
		for i := int(taken.Add(1)) - 1; i < len(batch); i = int(taken.Add(1)) - 1 {
			valid[i] = g.cfg.Verify(&batch[i].u)
		}
	}
	var others sync.WaitGroup
	for range min(len(batch), runtime.GOMAXPROCS(0)) - 1 {
		others.Go(work)
	}
	work()
	others.Wait()
	return valid
}

// offer submits an update, again and again while the backend is overloaded, until it has waited too long.
func (g *Gateway) offer(w waitingUpdate) {
	for pause := pauseMin; ; pause = min(2*pause, pauseMax) {
		err := g.backend.Submit(w.u)
		if !errors.Is(err, ErrOverloaded) || w.since.Before(g.refuseStale()) {
			g.answer(w, err)
			return
		}
		if !g.pause(pause) {
			w.from.refuse(w.u.Seq, clientwire.Closing)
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
func (g *Gateway) answer(w waitingUpdate, err error) {
	switch {
	case err == nil:
		g.stats.submitted.Add(1)
	case errors.Is(err, ErrOverloaded):
		w.from.refuse(w.u.Seq, clientwire.Overloaded)
	case errors.Is(err, ErrOversized):
		w.from.refuse(w.u.Seq, clientwire.Oversized)
	case errors.Is(err, ErrUnsigned):
		w.from.chargeForgery(&w.u)
		w.from.refuse(w.u.Seq, clientwire.BadSignature)
	case errors.Is(err, ErrClosed):
		w.from.refuse(w.u.Seq, clientwire.Closing)
	default:
		w.from.refuse(w.u.Seq, clientwire.Closing)
		g.log.Warn("the replica refused a client's update", cause(err))
	}
}
