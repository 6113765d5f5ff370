package survey

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/sys/chans"
	"github.com/primebft/prime/internal/sys/errkind"
)

const (
	// verdictAge is how long a verdict is reused. It limits the connections that callers of a probe can cause.
	verdictAge = time.Second
	// verdictWait is how long a probe waits for distant or silent replicas, before it uses the previous verdict.
	verdictWait = 400 * time.Millisecond
	// A new stall must last for stallRounds rounds, stallPause apart, because every epoch begins with a short one.
	stallRounds, stallPause = 5, 500 * time.Millisecond
)

// Ordering tells the readiness probe of a client whether the replicas would order an update now. Connections and reads
// do not show that: both also work with replicas that cannot reach each other. It asks the replicas only on demand.
//
// The zero value is ready for concurrent use.
type Ordering struct {
	stalled atomic.Bool

	mu   sync.Mutex
	last *inquiry
}

// inquiry is one renewal of the verdict.
type inquiry struct {
	done       chan struct{}
	ended      time.Time   // set before done is closed
	confirming atomic.Bool // a round has found a new stall
}

// Stalled reports whether the replicas of c say that they cannot order. Requests that outlast the call end with life.
func (o *Ordering) Stalled(life context.Context, c config.Cluster) bool {
	q := o.inquire(life, c)
	select {
	case <-q.done:
	case <-time.After(verdictWait):
		if q.confirming.Load() {
			<-q.done
		}
	}
	return o.stalled.Load()
}

// inquire returns an inquiry that is in progress or recent, or else starts one.
func (o *Ordering) inquire(life context.Context, c config.Cluster) *inquiry {
	o.mu.Lock()
	defer o.mu.Unlock()
	if q := o.last; q != nil && (q.ended.IsZero() || time.Since(q.ended) < verdictAge) {
		return q
	}
	q := &inquiry{done: make(chan struct{})}
	o.last = q
	go func() {
		defer close(q.done)
		stalled := reportStall(life, c)
		for round := 1; stalled && !o.stalled.Load() && round < stallRounds; round++ {
			q.confirming.Store(true)
			stalled = chans.Sleep(life, stallPause) == nil && reportStall(life, c)
		}
		o.stalled.Store(stalled)
		o.mu.Lock()
		defer o.mu.Unlock()
		q.ended = time.Now()
	}()
	return q
}

// reportStall asks all replicas once.
func reportStall(ctx context.Context, c config.Cluster) bool {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	conditions := make(chan string, len(c.Replicas))
	for _, r := range c.Replicas {
		go func() {
			state, _ := Ask(ctx, r, Timeout, (*operator.Conn).State) // a replica that does not respond is not counted
			conditions <- state.Health
		}()
	}
	return countStall(c.F, c.K, conditions)
}

// orders reports whether a replica in this condition is part of a quorum.
func orders(condition string) bool { return condition == "ok" || condition == "busy" }

// MissingQuorum returns an error that matches ErrUnavailable unless f+1 replicas say that they can order. That needs no
// connection to a quorum.
//
// Replicas notice an outage only after some seconds. A caller that will not ask again passes once, and then needs
// responses from a quorum too.
func (c *Running) MissingQuorum(once bool) error {
	responding, able := 0, 0
	for _, m := range c.Members {
		if m.Err == nil {
			responding++
		}
		if m.Err == nil && orders(m.State.Health) {
			able++
		}
	}
	quorum := len(c.Members) - c.F - c.K
	if able > c.F && (!once || responding >= quorum) {
		return nil
	}
	return errkind.Mark(fmt.Errorf("the cluster has no working quorum: %d of %d replicas respond, %d of them are "+
		"available, and %d are needed", responding, len(c.Members), able, quorum), ErrUnavailable)
}

// countStall reads the replicas' conditions, of which empty ones are unknown. f+1 replicas that can order include a
// correct one. A stall takes more than f+k that cannot, so f Byzantine and k unavailable replicas cannot claim one.
func countStall(f, k int, conditions <-chan string) bool {
	able, unable := 0, 0
	var grace <-chan time.Time
	for range cap(conditions) {
		select {
		case condition := <-conditions:
			if orders(condition) {
				able++
			} else if condition != "" {
				unable++
			}
		case <-grace:
			return true
		}
		if able > f {
			return false
		}
		if grace == nil && unable > f+k {
			grace = time.After(verdictWait / 2)
		}
	}
	return grace != nil
}
